"""Cutover and rollback, including precondition checks and ways to block writes to the source cluster."""
