"""Fault injection for testing how clients handle the failures that can occur in a real cluster.

See docs/reference/test-servers.md#faults.
"""
