"""Tracks watchers, their key ranges and their progress. This package does no I/O and uses no clock."""
