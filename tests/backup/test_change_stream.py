"""The watch of the backup process never treats a partly compacted or partly received revision as complete."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import grpc
import pytest
from pyetcd.backup.recording.buffer import ChangeBuffer
from pyetcd.backup.time_to_revision import RevisionTimestamp

from pyetcd.grpc_client.response_parser import CallEnded
from pyetcd.launch.etcd_process import EtcdProcess
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.kv_pb2 import Event, KeyValue
from pyetcd.remote_cluster.change_stream import ChangeStream, WatchCompacted
from pyetcd.remote_cluster.recent_errors import ErrorTracker
from tests.backup.archiver import BackupProcess, contents
from tests.backup.load import delete, put
from tests.clusters.cluster import eventually
from tests.migrate.workload import KV, Client
from tests.upstream_tools import require_tool

CLUSTER = 7


def event(revision: int, key: bytes = b"k") -> Event:
    return Event(kv=KeyValue(key=key, mod_revision=revision))


def answer(*events: Event, fragment: bool = False, compacted: int = 0) -> rpc.WatchResponse:
    header = rpc.ResponseHeader(cluster_id=CLUSTER)
    return rpc.WatchResponse(header=header, events=events, fragment=fragment, compact_revision=compacted)


class Call:
    """A fake watch stream that yields its responses and then blocks until it is canceled."""

    def __init__(self, *answers: rpc.WatchResponse) -> None:
        self.bodies = [each.SerializeToString() for each in answers]
        self.is_cancelled = False

    def __iter__(self) -> Iterator[list[bytes]]:
        yield self.bodies
        while not self.is_cancelled:
            time.sleep(0.01)

    def send(self, _message: bytes) -> None: ...

    def cancel(self) -> None:
        self.is_cancelled = True


class Source:
    """A fake source that returns ``calls`` as successive watches. Its compact revision is ``compacted``."""

    endpoint, end_of_keys, needs_fragments = "there", b"\0", False

    def __init__(self, compacted: int, *calls: Call) -> None:
        self.compacted = compacted
        self.calls = iter(calls)

    def batched_stream(self, _path: str, *_: Any) -> Call:
        return next(self.calls)

    def call(self, _path: str, request: Any, _answer: Callable[[bytes], Any], endpoint: str) -> None:
        assert endpoint == self.endpoint
        if request.revision < self.compacted:
            text = "etcdserver: mvcc: required revision has been compacted"
            raise CallEnded(grpc.StatusCode.OUT_OF_RANGE, text)

    def next_endpoint(self, _failed: str) -> None: ...


class Silence:
    """A logger that discards all messages."""

    def info(self, text: str, /, **fields: Any) -> None: ...

    warn = error = info


@pytest.fixture
def watch() -> Iterator[Callable[[Source], ChangeStream]]:
    watching: list[ChangeStream] = []

    def begin(source: Source) -> ChangeStream:
        draft = ChangeBuffer(1, 1, RevisionTimestamp(0, 1))
        watching.append(ChangeStream(source, CLUSTER, draft, lambda: 0, ErrorTracker(Silence()), Mock()))  # type: ignore[arg-type]
        return watching[-1]

    yield begin
    for each in watching:
        each.stop()


def changes_in(draft: ChangeBuffer) -> Sequence[Event]:
    found = draft.drain()
    assert found is not None
    return rpc.WatchResponse.FromString(found[1].changes).events


def test_backup_discards_a_watch_response_that_a_concurrent_compaction_may_have_truncated(
    watch: Callable[[Source], ChangeStream],
) -> None:
    behind = Call(answer(event(2)), answer(event(3), event(4)))
    watching = watch(Source(3, behind, Call(answer(compacted=3))))
    eventually(lambda: watching.fatal_error)
    assert isinstance(watching.fatal_error, WatchCompacted) and watching.buffer.last == 2


def test_backup_accepts_historical_watch_events_if_their_revisions_were_not_compacted(
    watch: Callable[[Source], ChangeStream],
) -> None:
    """A compaction can remove some events of a revision, so the backup checks for compactions first."""
    watching = watch(Source(2, Call(answer(event(2)), answer(event(3), event(4)))))
    eventually(lambda: watching.buffer.last == 4)


def test_revisions_that_are_split_across_watch_response_fragments_are_buffered_in_full(
    watch: Callable[[Source], ChangeStream],
) -> None:
    parts = [
        answer(event(2), event(3, b"a"), fragment=True),
        answer(event(3, b"b"), fragment=True),
        answer(event(3, b"c"), event(4), fragment=True),
    ]
    watching = watch(Source(0, Call(*parts, answer(event(4, b"z"), event(5)))))
    eventually(lambda: watching.buffer.last == 5)
    events = changes_in(watching.buffer)
    assert [(each.kv.mod_revision, each.kv.key) for each in events] == [
        (2, b"k"), (3, b"a"), (3, b"b"), (3, b"c"), (4, b"k"), (4, b"z"), (5, b"k"),
    ]  # fmt: skip


def test_reconnect_in_the_middle_of_a_revision_duplicates_no_events(
    watch: Callable[[Source], ChangeStream],
) -> None:
    cut = Call(answer(event(2), event(3, b"a"), fragment=True))
    cut.is_cancelled = True  # simulates the server closing the stream
    watching = watch(Source(0, cut, Call(answer(event(2), event(3, b"a"), event(3, b"b")))))
    eventually(lambda: watching.buffer.last == 3)
    assert len(changes_in(watching.buffer)) == 3


def test_compaction_at_the_last_archived_revision_leaves_no_gap_in_the_archive(tmp_path: Path) -> None:
    with EtcdProcess(str(require_tool("etcd"))) as source, BackupProcess(source.url, tmp_path / "archive") as archiver:
        client = Client(source.endpoint)
        client.put(b"z/again", b"first")
        twice = rpc.TxnRequest(success=[delete("z", "\0"), put("z/again")])  # compaction drops only the delete
        last = client.call(KV + "Txn", twice, rpc.TxnResponse).header.revision
        archiver.wait_for(last)
        archiver.kill()
        client.compact(last)
        archiver.start()
        archiver.wait_for(client.put(b"k", b"after"))
        archiver.stop()
        assert "new timeline" not in archiver.log_text()
        assert len(contents(archiver.archive)["restorable"]) == 1
