"""A member that replicates another cluster during a migration."""
