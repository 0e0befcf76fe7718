"""Move a cluster to a remote target."""
