"""Runs third-party clients against etcd and another server, and compares what they observe."""
