"""Configuration and observability: flags, logs, metrics, traces and profiles."""
