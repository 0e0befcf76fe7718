"""Raft consensus, by which the members replicate one log."""
