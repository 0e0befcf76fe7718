"""Checks a data directory for corruption without starting a server."""
