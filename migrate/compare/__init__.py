"""Compare two clusters, by hash if they have the same history and otherwise key by key."""
