"""Move a cluster to a remote target. The engine in ``reverse/`` replicates in both directions."""
