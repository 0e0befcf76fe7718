"""Log messages and traces for individual requests."""
