"""Partial recovery: copy selected keys or Kubernetes objects from an archive to a running cluster."""
