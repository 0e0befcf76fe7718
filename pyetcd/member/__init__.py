"""A cluster member: proposals, applying entries, linearizable reads, lease expiry and the pacing of compactions."""
