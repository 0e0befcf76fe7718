"""Rolling replacement: new members join a running cluster and old members leave, one at a time, with rollback."""
