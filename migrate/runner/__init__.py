"""Serve the commands and the status of a running mirror or move."""
