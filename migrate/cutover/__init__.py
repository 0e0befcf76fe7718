"""Cutover and rollback, with their preconditions and the fences that block writes to the source."""
