"""Keeps a member with wrong voters from acknowledging writes without a true quorum."""
