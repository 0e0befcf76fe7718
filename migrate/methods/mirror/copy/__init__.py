"""The initial copy, which builds a data directory from one revision of the source cluster."""
