"""Assembles a member from the lower layers, and starts and stops it."""
