"""Block and unblock the writes of a cluster, and keep a second migration from doing so."""
