"""Logging in etcd's format, and the log outputs."""
