"""Detects when the cluster being backed up has been restored from an older backup.

The detection works even if the cluster ID has not changed.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator

import grpc
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.kv_pb2 import Event
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.errors import TimelineChanged
from pyetcd.remote_cluster.identity_evidence import (
    CurrentRevision,
    Evidence,
    Identity,
    LogPosition,
    RaftLog,
    judge_identity,
)
from pyetcd.remote_cluster.watch_reader import WatchReader

from ..manifest import SourcePosition
from .buffer import ChangeBuffer

WATCH_SECONDS = 30.0


class SourceGuard:
    """Detects whether the source cluster was restored from an older backup.

    A restored cluster reuses revision numbers for different changes, so the backup must not mix the new changes with
    the old ones. A restore always interrupts a watch, so the caller must call ``check`` before opening each watch.

    Attributes:
        is_confirmed: A threading.Event that is set while a restore is ruled out. The caller sets it after ``check``
            succeeds, and clears it when the watch ends. The backup accepts new data only while it is set.
        position: A Raft index and a revision that the cluster reported earlier, for comparison with current values.
    """

    def __init__(self, source: ClusterClient, buffer: ChangeBuffer, position: SourcePosition) -> None:
        self.is_confirmed = threading.Event()
        is_known = position.timeline == buffer.timeline
        self.position = position if is_known else SourcePosition(buffer.timeline, 0, buffer.last)
        self._source = source
        self._buffer = buffer

    def record(self, raft_index: int, revision: int) -> None:
        """Save the source cluster's Raft index and revision, which ``check_position`` later compares with new values.

        The caller must get ``raft_index`` first, and then get ``revision`` from a linearizable read.
        """
        if not self.position.raft_index or raft_index - revision >= self.position.raft_index - self.position.revision:
            self.position = self.position._replace(raft_index=raft_index, revision=revision)

    def check(self) -> None:
        """Raise TimelineChanged if the source cluster was restored from an older backup.

        Raises ClusterError or grpc.RpcError if a request to the cluster fails.
        """
        self.check_position()
        expected = self._buffer.recent_changes()
        start = max(expected[0].kv.mod_revision - 1, 1) if expected else 0
        while expected := [each for each in expected if each.kv.mod_revision > start]:
            start = self._compare_changes(start, expected)

    def _compare_changes(self, start: int, expected: list[Event]) -> int:
        """Check that a watch from revision ``start`` delivers all events in ``expected``.

        Return the revision of the last expected event. If ``start`` has been compacted, return the compact revision
        instead, so that the caller can retry from that revision.

        Raises TimelineChanged if the watch skips an expected event. A canceled watch or a timeout is not an error,
        because neither shows that the cluster was restored.
        """
        # Use a watch, because a Range request can crash etcd. The crash happens if one transaction deleted and
        # re-created the requested key, and the cluster was then compacted at the revision of that transaction.
        last, missing = expected[-1].kv.mod_revision, {each.SerializeToString() for each in expected}
        call = WatchReader(self._source, start, timeout=WATCH_SECONDS)
        try:
            for response in call:
                if response.compact_revision > start:
                    return response.compact_revision
                if response.canceled:  # The main watch fails in the same way, and reports the reason.
                    break
                missing -= {each.SerializeToString() for each in response.events if each.kv.mod_revision <= last}
                if not missing:
                    break
                if response.events and response.events[-1].kv.mod_revision >= last + response.fragment:
                    raise TimelineChanged
        except grpc.RpcError as error:
            if error.code() is not grpc.StatusCode.DEADLINE_EXCEEDED:  # A slow member must not stop the backup.
                raise
        finally:
            call.cancel()
        return last

    def check_position(self) -> None:
        """Raise TimelineChanged if the source cluster's revision and Raft index indicate a restore.

        The check reads no past changes, so it also works if the restored cluster has been compacted.
        """
        if judge_identity(self._position_evidence()).identity is Identity.CHANGED:
            raise TimelineChanged

    def _position_evidence(self) -> Iterator[Evidence]:
        known, last = self.position, self._buffer.last
        header = self._source.range(rpc.RangeRequest(key=b"\0", count_only=True)).header
        yield CurrentRevision(max(last, known.revision), header.revision)
        status = self._source.status()
        if status.raftIndex and status.header.member_id == header.member_id:  # Another member may lag.
            found = LogPosition(header.revision, status.raftIndex)
            yield RaftLog(LogPosition(known.revision, known.raft_index), found, may_lag=False)
