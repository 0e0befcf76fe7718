"""The lease and lock workload, its history, and the checks of the lease guarantees."""
