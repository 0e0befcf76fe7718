"""Storage backends for archives, with locking and ownership checks."""
