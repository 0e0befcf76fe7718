"""A source cluster that was restored from an older backup is recognized, whatever its revision is now."""

from __future__ import annotations

from unittest.mock import Mock

import pytest
from pyetcd.backup.manifest import SourcePosition
from pyetcd.backup.recording.buffer import ChangeBuffer
from pyetcd.backup.recording.detect_cluster_restore import SourceGuard
from pyetcd.backup.time_to_revision import RevisionTimestamp

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.errors import TimelineChanged
from tests.backup.recorded import Source

KNOWN = SourcePosition(1, 20, 3)


def cluster(*values: bytes) -> Source:
    made = Source()
    for number, value in enumerate(values):
        made.write([(b"k%d" % number, value)])
    return made


def check(current: Source, revision: int, raft_index: int, position: SourcePosition = KNOWN) -> None:
    """Check a source that reports this revision and index against a backup of two writes."""
    bodies = [rpc.WatchResponse(events=events).SerializeToString() for events in cluster(b"1", b"2").events]

    watched = rpc.WatchResponse(events=[event for events in current.events for event in events])
    client = Mock(end_of_keys=b"\0", needs_fragments=False)
    client.range.return_value = rpc.RangeResponse(header=rpc.ResponseHeader(revision=revision))
    client.status.return_value = rpc.StatusResponse(raftIndex=raft_index)
    client.batched_stream.return_value = Mock(__iter__=lambda _: iter([[watched.SerializeToString()]]))
    SourceGuard(client, ChangeBuffer(1, 3, RevisionTimestamp(0, 3), bodies), position).check()


@pytest.mark.parametrize(
    ("first_value", "revision", "raft_index", "position"),
    [
        pytest.param(b"1", 2, 30, KNOWN, id="lower revision"),
        pytest.param(b"1", 50, 55, KNOWN, id="new Raft log"),
        pytest.param(b"1", 3, 5, KNOWN, id="new Raft log at the same revision"),
        pytest.param(b"1", 1_000_000_002, 5, SourcePosition(), id="bumped revision without a known position"),
        pytest.param(b"other", 3, 20, KNOWN, id="only an earlier write differs"),
    ],
)
def test_backup_detects_that_the_source_cluster_was_restored_from_a_snapshot(
    first_value: bytes, revision: int, raft_index: int, position: SourcePosition
) -> None:
    check(cluster(b"1", b"2"), 50, 67, position)  # The same cluster passes the check after further writes.
    with pytest.raises(TimelineChanged):
        check(cluster(first_value, b"2"), revision, raft_index, position)
