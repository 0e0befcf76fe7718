"""Fault exploration: reruns a test once for each fault at each point (docs/guides/testing/fault-exploration.md)."""
