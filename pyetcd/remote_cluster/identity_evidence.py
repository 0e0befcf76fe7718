"""Decide whether a cluster is the same as before, has changed, or cannot be identified. This module does no I/O.

Each kind of evidence pairs something that is known about the expected cluster with what an endpoint reports now.
"""

from collections.abc import Iterable
from enum import Enum, auto
from typing import NamedTuple


class Identity(Enum):
    SAME = auto()
    CHANGED = auto()
    UNKNOWN = auto()


class Judgment(NamedTuple):
    """``reason`` says why a cluster counts as changed, in a form that can follow "because"."""

    identity: Identity
    reason: str = ""


class LogPosition(NamedTuple):
    """A Raft index, and a revision that the cluster had not exceeded at that index."""

    revision: int
    raft_index: int


class ClusterId(NamedTuple):
    """An equal ID confirms nothing, because etcd derives the ID from the startup flags."""

    known: int | None
    found: int


class CurrentRevision(NamedTuple):
    known: int
    found: int


class KeyWrite(NamedTuple):
    """A known write. ``is_found`` is None if the endpoint's history at that revision cannot be read."""

    key: bytes
    revision: int
    is_found: bool | None


class KeyDeletion(NamedTuple):
    """A known deletion, and the key's current mod revision or 0. An undone deletion shows even after a compaction."""

    key: bytes
    revision: int
    mod_revision: int


class NoKeys(NamedTuple):
    """Neither cluster has a known key, so the endpoint has no data that a write could damage."""


class SharedHistory(NamedTuple):
    """The result of a comparison with a copy of the expected cluster's history, or None if none was possible."""

    is_shared: bool | None


class RaftLog(NamedTuple):
    """Two positions in the Raft log. This evidence survives a compaction.

    A Raft entry creates at most one revision. A restore begins a new log, and can also bump the revision. ``may_lag``
    is false if the member has served a linearizable read just before, so that its index cannot be behind ``known``.
    """

    known: LogPosition | None
    found: LogPosition | None
    may_lag: bool = True


type Evidence = ClusterId | CurrentRevision | KeyWrite | KeyDeletion | NoKeys | SharedHistory | RaftLog


def judge_identity(evidence: Iterable[Evidence]) -> Judgment:
    """Return CHANGED if any evidence contradicts the expected cluster, SAME if any confirms it, and else UNKNOWN.

    The iteration ends at the first contradiction, so a generator sends no further request to a different cluster.
    """
    identity = Identity.UNKNOWN
    for each in evidence:
        if reason := _contradiction(each):
            return Judgment(Identity.CHANGED, reason)
        match each:
            case KeyWrite(is_found=True) | SharedHistory(is_shared=True) | NoKeys():
                identity = Identity.SAME
    return Judgment(identity)


def _contradiction(evidence: Evidence) -> str:
    match evidence:
        case ClusterId(known, found) if known not in (None, found):
            return "the cluster IDs differ"
        case CurrentRevision(reached, revision) if revision < reached:
            return (
                f"the server at this endpoint is at revision {revision}, but the expected cluster had already "
                f"reached revision {reached}"
            )
        case KeyWrite(key, revision, is_found=False):
            return (
                f"the revision histories differ. The key {_text(key)} changed at revision {revision} in the expected "
                "cluster, but not at this endpoint"
            )
        case KeyDeletion(key, revision, mod_revision) if 0 < mod_revision < revision:
            return f"it still has the key {_text(key)}, which the expected cluster deleted at revision {revision}"
        case SharedHistory(is_shared=False):
            return "the endpoint's revision history does not match the history of the expected cluster"
        case RaftLog(LogPosition() as before, LogPosition() as now, may_lag):
            entries = now.raft_index - before.raft_index
            if now.revision - before.revision > (max(entries, 0) if may_lag else entries):
                return "it was restored from a snapshot"
    return ""


def _text(key: bytes) -> str:
    return key.decode("utf-8", "backslashreplace")
