"""Fault injection that exposes a test's clients to the failures of a real cluster
(docs/guides/testing/pytest.md#faults).
"""
