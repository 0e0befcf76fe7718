"""The cluster's membership, version and alarms."""
