"""Errors from accessing a running cluster, grouped by how the caller should react."""

from __future__ import annotations


class ClusterError(Exception):
    """An operation on a remote cluster failed or was undone. The message tells the user why, and what to do next."""


class ClusterUnavailable(ClusterError):
    """No endpoint of the cluster responds at the moment. The operation can be retried."""


class WriteOutcomeUnknown(ClusterUnavailable):
    """A write got no response, so it may have been applied or may still be applied.

    Before you retry the write, make sure that the cluster can no longer apply the first attempt.
    """


class SourceCompacted(ClusterError):
    """The cluster has compacted revisions that were not read yet, so its data must be copied again."""


class Diverged(ClusterError):
    """The replicated data differs from the source cluster, so the data must be copied again."""


class WatchCompacted(SourceCompacted):
    """The cluster has compacted revisions before a watch received them.

    ``compact_revision`` is the oldest revision that the cluster still has.
    """

    def __init__(self, compact_revision: int) -> None:
        super().__init__(f"the source cluster has compacted its history up to revision {compact_revision}")
        self.compact_revision = compact_revision


class RevisionGap(Diverged):
    """A watch skipped the revisions between ``last`` and ``revision``."""

    def __init__(self, last: int, revision: int) -> None:
        super().__init__(f"the watch on the source skipped from revision {last} to {revision}, so changes are missing")
        self.revision = revision


class MemberExited(ClusterError):
    """A read was not sent, because a member exited while it was reading the same keys."""


class TimelineChanged(Exception):
    """The source cluster was restored from an older backup, so its new writes reuse earlier revision numbers."""


class WrongCluster(ClusterError):
    """An endpoint belongs to a different cluster than expected. Nothing is read from it or written to it."""


class UnverifiedCluster(WrongCluster):
    """The cluster at an endpoint cannot be identified, so that cluster is treated as the wrong cluster."""


class UnexpectedWrite(ClusterError):
    """A transaction was not applied, because a key did not have the mod revision that this process last saw.

    Either another client modified the cluster, or the transaction reached a different cluster.
    """
