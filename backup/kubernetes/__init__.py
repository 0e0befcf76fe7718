"""Kubernetes support for backups: running an API server, and decoding its stored objects."""
