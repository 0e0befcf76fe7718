"""Replicate to another cluster through its client API: the old cluster after a cutover, or the target of an export."""
