"""Fault injection for testing how clients handle the failures that can occur in a real cluster.

See docs/guides/testing/pytest.md#faults.
"""
