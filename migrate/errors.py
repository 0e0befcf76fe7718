"""Migration errors."""

from __future__ import annotations

from pyetcd.remote_cluster.errors import ClusterError

MigrateError = ClusterError
"""An error from a migration or from one of its clusters. Commands handle both in the same way."""
