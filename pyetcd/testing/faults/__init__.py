"""Fault injection that shows a test's clients the failures of a real cluster (docs/guides/testing/pytest.md#faults)."""
