"""Identify a cluster by a few facts from its history, such as "the key /a was modified at revision 12".

An unrelated cluster is very unlikely to have modified the same keys at the same revisions. A restored cluster has the
older facts too, so its position in the Raft log is compared as well.
"""

from __future__ import annotations

from operator import itemgetter

import grpc

from pyetcd.pb import rpc_pb2 as rpc

from .client import ClusterClient, error_message, is_compacted
from .errors import MemberExited
from .identity_evidence import LogPosition

MAX_CHANGES = 16
ModRevisions = dict[bytes, int]
"""The mod revision of each key, with the most recent change last."""


class ClusterFingerprint:
    """A fingerprint that identifies a cluster by a few facts such as "the key /a was modified at revision 12".

    Attributes:
        current: Maps each key to its current mod revision, as far as this process knows.
        past: Maps each key to a mod revision that may be outdated. Such a revision still identifies the cluster,
            because the change remains in the cluster's history.
    """

    def __init__(self, current: ModRevisions) -> None:
        self.current = current
        self.past: ModRevisions = {}

    def __bool__(self) -> bool:
        return bool(self.current or self.past)

    def newest(self) -> tuple[bytes, int]:
        """Return the (key, mod revision) of the most recently modified key, or (b"", 0) if there is no such key.

        Only keys whose current mod revision is known are considered.
        """
        return max(self.current.items(), key=itemgetter(1), default=(b"", 0))

    def latest_first(self) -> list[tuple[bytes, int]]:
        return [*reversed(self.current.items()), *reversed(self.past.items())]

    def all(self) -> ModRevisions:
        return {**self.past, **self.current}

    def add(self, key: bytes, revision: int, lease: int) -> None:
        """Record that ``key`` was modified at ``revision``. For a deletion, pass 0 as the revision.

        ``lease`` is the key's lease ID, or 0 if the key has no lease.
        """
        self.retire(key)
        if revision:
            self.current[key] = revision
        # A key with a lease can expire, so it is current only if there is no other key. It stays among the past
        # changes, because it can outlive the other keys and their compacted history.
        if lease and len(self.current) > 1:
            self.retire(key)
        if len(self.current) > MAX_CHANGES:  # keep the oldest keys, which have been stable the longest
            del self.current[list(self.current)[MAX_CHANGES // 2]]

    def retire(self, key: bytes) -> None:
        """Mark the saved mod revision of ``key`` as outdated by moving it from ``self.current`` to ``self.past``."""
        if key in self.current:
            self.past.pop(key, None)
            self.past[key] = self.current.pop(key)
            if len(self.past) > MAX_CHANGES:
                del self.past[next(iter(self.past))]

    def replace(self, current: ModRevisions) -> None:
        """Replace the saved ``mod_revision`` values of the keys that identify the cluster.

        ``current`` has the values that the caller has just read from the cluster. Outdated values move to
        ``self.past``.
        """
        for key in [key for key, revision in self.current.items() if current.get(key) != revision]:
            self.retire(key)
        self.current = current


def read_log_position(cluster: ClusterClient) -> LogPosition | None:
    """Return a member's revision and a Raft index that includes that revision, or None if it does not report them."""
    if cluster.is_kine:
        return None
    try:
        status = cluster.status()
    except grpc.RpcError:  # Some releases show their status only to the root role.
        return None
    return LogPosition(status.header.revision, status.raftIndex) if status.raftIndex else None


def read_mod_revision(cluster: ClusterClient, key: bytes, revision: int = 0) -> int:
    """Return a key's mod revision as of ``revision``, or 0 if the key did not exist.

    A ``revision`` of 0 selects the current revision.
    """
    found = cluster.range(rpc.RangeRequest(key=key, revision=revision, keys_only=True)).kvs
    return found[0].mod_revision if found else 0


def has_change(cluster: ClusterClient, key: bytes, revision: int) -> bool | None:
    """Return whether ``key`` was written at ``revision``, or None if that revision cannot be read."""
    try:
        now = read_mod_revision(cluster, key)
        if 0 < now <= revision:
            return now == revision
        return read_mod_revision(cluster, key, revision) == revision
    except MemberExited:
        return None
    except grpc.RpcError as error:
        if "future revision" in error_message(error):
            return False
        if is_compacted(error):
            return None
        raise
