"""Fault-injection testing: inject the faults that have exposed bugs in etcd, run a workload, and check its history."""
