"""The options and the state of a migration, and the lock that serializes its operations."""
