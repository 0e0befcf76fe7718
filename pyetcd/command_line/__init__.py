"""Argument parsing, credentials and secret redaction, shared by all commands and tools."""
