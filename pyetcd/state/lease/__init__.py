"""Leases and their expiry. This package does no I/O: time is an argument, and effects are return values."""
