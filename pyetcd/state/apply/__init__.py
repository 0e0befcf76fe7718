"""Applies committed log entries deterministically. No other code changes the store."""
