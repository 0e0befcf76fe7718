"""Raft consensus, which replicates one log across the members of a cluster."""
