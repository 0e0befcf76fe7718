"""Detects corruption by comparing the hashes of the members' data."""
