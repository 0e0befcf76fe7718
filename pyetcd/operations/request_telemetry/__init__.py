"""The logging and tracing of individual requests."""
