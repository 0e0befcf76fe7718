"""Kubernetes support for backups: decoding stored objects, and running a temporary API server."""
