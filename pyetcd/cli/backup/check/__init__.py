"""The ``pyetcd backup check`` command, which verifies that a backup can be restored and matches the cluster's data."""
