"""Fault-injection tests, which inject faults during a workload and then check the recorded operations.

The injected faults are of the kinds that have exposed bugs in etcd.
"""
