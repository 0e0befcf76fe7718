"""Continuous replication of transactions, leases, users and compactions from the source cluster."""
