"""Move a cluster to a remote target. The engine replicates in both directions."""
