"""The faults of a real cluster, made to happen to the clients of a test (docs/guides/testing/pytest.md#faults)."""
