"""The servers under test (targets), which the test suite either starts or finds already running."""
