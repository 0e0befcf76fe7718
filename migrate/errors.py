"""Migration errors."""

from __future__ import annotations

from pyetcd.remote_cluster.errors import ClusterError

MigrateError = ClusterError
"""An error from a migration or from one of its clusters. Commands handle both in the same way."""


def copies_overtaken(count: int) -> MigrateError:
    """Return the error for a source that keeps less history than one copy takes."""
    return MigrateError(
        f"the source was copied {count} times, and it compacted its history before each copy could catch up. Make the "
        "source keep more history, raise --max-rate, or use 'etcdctl snapshot save' and 'pyetcd snapshot restore'"
    )
