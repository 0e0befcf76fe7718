"""Continuous replication of the source's transactions, leases, users and compactions."""
