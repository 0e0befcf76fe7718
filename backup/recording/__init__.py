"""Continuous backup: watch a running cluster, write its changes to an archive, and maintain the archive."""
