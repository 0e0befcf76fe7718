"""Writing, rotating, reopening and releasing WAL segments, in a format that is byte-identical to etcd's."""

from __future__ import annotations

import os
import stat
from collections.abc import Callable
from itertools import pairwise
from pathlib import Path

import pytest

from pyetcd.consensus.raft import ConfState, Entry, HardState, Ready, SingleNodeEngine
from pyetcd.consensus.raft.wal_records import EntryType, decode_entry, decode_hard_state
from pyetcd.storage.file_ops import FileOps
from pyetcd.storage.snap_files import decode_snap, purge_snaps, write_snap
from pyetcd.storage.wal import WriteAheadLog
from pyetcd.storage.wal_codec import RecordDecoder, RecordType
from pyetcd.storage.wal_reader import CorruptWal, SnapshotRecord, list_segments, read_wal
from pyetcd.storage.wal_segment_writer import WalLocked
from tests.storage.stepped import METADATA, SteppedLog

pytestmark = pytest.mark.usefixtures("process_exit")

OpenLog = Callable[..., SteppedLog]


class Clock:
    """A clock that advances only by the time that a slow disk takes."""

    now = 0.0


@pytest.fixture
def clock() -> Clock:
    """Return the clock with which the WAL times its writes."""
    return Clock()


@pytest.fixture
def stepped(tmp_path: Path, clock: Clock) -> OpenLog:
    """Return a function that opens this test's WAL. The first call creates the WAL."""
    return lambda **options: SteppedLog(tmp_path / "wal", now=lambda: clock.now, **options)


TESTDATA = Path(__file__).parent / "testdata"


def value(index: int, size: int = 1000) -> Entry:
    return Entry(2, index, 0, b"%d." % index + bytes(range(1, 251)) * (size // 250))


def names(log: SteppedLog) -> list[str]:
    return sorted(os.listdir(log.directory))


def test_first_start_writes_the_same_wal_bytes_as_etcd(stepped: OpenLog) -> None:
    """The engine receives the proposals from a recorded etcd WAL, and must reproduce that WAL."""
    recorded = (TESTDATA / "etcd-3.7.1-fresh.wal").read_bytes()
    proposals, decoder = [], RecordDecoder(recorded)
    while record := decoder.next():
        if record.type == RecordType.ENTRY:
            proposals.append(decode_entry(record.data))
        if record.type == RecordType.STATE:
            vote = decode_hard_state(record.data).vote
    engine = SingleNodeEngine.bootstrap(vote, proposals[:1])
    log = stepped()
    engine.campaign()

    def turn() -> None:
        while ready := engine.ready():
            log.wal.save(ready, log.heard.append)
            log.settle()
            engine.persisted(ready)
            if ready.committed:
                engine.applied(ready.committed[-1].index)

    # etcd accepted the third proposal before its commit index reached 2, so its WAL has no record of that commit index.
    for _ in range(4):
        ready = engine.ready()
        assert ready is not None
        log.wal.save(ready, log.heard.append)
        log.settle()
        engine.persisted(ready)
        if ready.committed:
            engine.applied(ready.committed[-1].index)
    engine.propose([(proposals[2].data, None)])
    merged = engine.ready()
    assert merged is not None and merged.hard_state is not None and merged.hard_state.commit == 2
    log.wal.save(merged, log.heard.append)
    log.settle()
    engine.persisted(merged)
    engine.applied(2)
    turn()
    engine.propose([(proposals[3].data, None)])
    turn()
    log.close()
    assert Path(list_segments(log.directory)[0].path).read_bytes().rstrip(b"\0") == recorded.rstrip(b"\0")


def test_saved_entries_and_hard_state_are_read_back(stepped: OpenLog) -> None:
    log = stepped()
    log.save(Entry(1, 1, EntryType.CONF_CHANGE, b"cc"), state=HardState(1, 0, 1))
    log.save(value(2), value(3), state=HardState(2, 7, 1))
    log.close()
    contents = log.read()
    assert log.heard == [None, None]
    assert contents.metadata == METADATA
    assert contents.hard_state == HardState(2, 7, 1)
    assert contents.entries == [Entry(1, 1, 1, b"cc"), value(2), value(3)]
    assert contents.snapshots == [SnapshotRecord(0, 0)]
    assert log.read(2).entries == [value(3)]
    assert not contents.needs_bootstrap and stepped().contents == contents


def test_entries_are_written_before_the_commit_index_that_covers_them(
    stepped: OpenLog,
) -> None:
    log = stepped()
    log.save(value(1), state=HardState(2, 7, 1))
    log.save(value(2), value(3), state=HardState(2, 7, 3))
    assert log.read().hard_state.commit == 1
    log.save(must_sync=False)
    log.save(value(4))
    assert log.read().hard_state.commit == 3
    written = log.wal.bytes_written
    log.save()
    assert log.wal.bytes_written == written  # an unchanged hard state is not written again


def test_saving_a_membership_change_completes_only_after_the_commit_index_is_on_disk(stepped: OpenLog) -> None:
    """Otherwise, after a power loss, the member could wait for the vote of a removed member."""
    log = stepped()
    log.save(value(1), state=HardState(2, 7, 1))
    log.save(Entry(2, 2, EntryType.CONF_CHANGE, b"cc"), value(3), state=HardState(2, 7, 3))
    log.settle()
    assert log.heard == [None, None]
    assert log.read().hard_state.commit == 3
    assert log.read().entries[1:] == [Entry(2, 2, EntryType.CONF_CHANGE, b"cc"), value(3)]


def test_wal_without_entries_is_reported_as_empty(stepped: OpenLog) -> None:
    assert stepped().contents.needs_bootstrap


def test_saved_entries_are_not_acknowledged_until_the_wal_has_been_synced(stepped: OpenLog) -> None:
    log = stepped()
    log.save(*map(value, range(1, 11)))
    assert log.heard == [] and log.read().entries == []
    log.settle()
    assert log.heard == [None] and len(log.read().entries) == 10
    log.save(value(11), value(12))  # a small write with no other write in flight is done immediately
    assert log.heard == [None, None] and len(log.read().entries) == 12


class SlowFiles(FileOps):
    """A disk that takes ``seconds`` for each write."""

    def __init__(self, clock: Clock) -> None:
        super().__init__()
        self.clock = clock
        self.seconds = 0.0

    def write(self, fd: int, data: bytes, offset: int) -> None:
        self.clock.now += self.seconds
        super().write(fd, data, offset)


def test_wal_writes_run_in_a_background_thread_only_while_the_disk_is_slow(stepped: OpenLog, clock: Clock) -> None:
    disk = SlowFiles(clock)
    log = stepped(files=disk)
    disk.seconds = 0.05
    log.save(value(1))
    assert len(log.read().entries) == 1
    log.save(value(2))
    assert len(log.read().entries) == 1
    log.settle()
    disk.seconds = 0.0
    log.save(value(3))
    assert len(log.read().entries) == 2
    log.settle()
    log.save(value(4))
    assert len(log.read().entries) == 4
    log.settle()
    assert log.heard == [None] * 4


def test_wal_defers_a_commit_index_update_until_the_next_synced_write(stepped: OpenLog) -> None:
    log = stepped()
    log.save(value(1), state=HardState(2, 7, 0))
    log.save(state=HardState(2, 7, 1), must_sync=False)
    log.settle()
    assert log.heard == [None, None] and log.read().hard_state == HardState(2, 7, 0)
    log.save(value(2))
    log.settle()
    assert log.read().hard_state == HardState(2, 7, 1)
    log.save(state=HardState(2, 7, 2), must_sync=False)
    log.close()
    assert log.read().hard_state == HardState(2, 7, 2)


def test_wal_starts_a_new_segment_when_a_segment_is_full_and_carries_the_checksum_over(stepped: OpenLog) -> None:
    log = stepped()
    for start in range(1, 400, 10):
        log.save(*(value(index) for index in range(start, start + 10)), state=HardState(2, 7, start - 1))
        log.settle()
        assert all(path.endswith((".wal", "0.tmp", "1.tmp")) for path in names(log))
    segments = list_segments(log.directory)
    assert (len(segments) > 4 and "0.tmp" in names(log)) or "1.tmp" in names(log)
    assert [segment.sequence for segment in segments] == list(range(len(segments)))
    for before, segment in pairwise(segments):
        decoder = RecordDecoder(Path(segment.path).read_bytes())
        head = [decoder.next() for _ in range(4)]
        assert [record.type for record in head if record] == [4, 1, 3, 2]
        assert head[3] and decode_entry(head[3].data).index == segment.index
        assert os.path.getsize(before.path) < 64 << 10 or os.path.getsize(before.path) - (64 << 10) < 12_000
    log.close()
    assert log.read().entries == [value(index) for index in range(1, 401)]
    assert log.read(395).entries == [value(index) for index in range(396, 401)]
    assert len(log.read(395).segments) == 1
    assert [name for name in names(log) if name.endswith(".tmp")] == []


def test_wal_keeps_all_entries_when_it_is_repeatedly_reopened_and_extended(stepped: OpenLog) -> None:
    """The WAL is reopened at different offsets within a segment."""
    index = 0
    for run in range(12):
        log = stepped()
        assert log.contents.last_index == index
        for _ in range(3 * run):
            log.save(value(index + 1), value(index + 2), state=HardState(2, 7, index))
            log.settle()
            index += 2
        log.close()
    assert log.read().entries == [value(n) for n in range(1, index + 1)]


def test_wal_segment_is_preallocated_and_locked_and_accessible_only_to_its_owner(stepped: OpenLog) -> None:
    log = stepped()
    [segment] = list_segments(log.directory)
    status = os.stat(segment.path)
    assert stat.S_IMODE(status.st_mode) == 0o600 and stat.S_IMODE(os.stat(log.directory).st_mode) == 0o700
    assert status.st_size == 64 << 10 and status.st_blocks * 512 >= 64 << 10
    with pytest.raises(WalLocked, match="is locked by another process"):
        stepped()
    log.close()
    stepped().close()


def test_obsolete_segments_are_deleted_until_the_max_wals_limit_is_met(stepped: OpenLog) -> None:
    log = stepped()
    for index in range(1, 400, 2):
        log.save(value(index), value(index + 1), state=HardState(2, 7, index))
        log.settle()
    before = list_segments(log.directory)
    log.wal.release(before[2].index)
    log.settle()
    assert list_segments(log.directory) == before[2:]
    log.wal.release(400)
    log.settle()
    assert list_segments(log.directory) == before[-2:]
    log.wal.release(400)
    log.settle()
    assert len(list_segments(log.directory)) == 2
    log.close()
    assert log.read(before[-1].index).last_index == 400
    with pytest.raises(CorruptWal, match=r"the WAL begins at entry \d+, but entry 1 is required"):
        log.read(0)


def test_saving_a_snapshot_creates_a_snap_file_and_records_the_snapshot_in_the_wal(
    stepped: OpenLog, tmp_path: Path
) -> None:
    """The commit index is also written to the WAL."""
    log = stepped()
    log.save(value(1), value(2), state=HardState(2, 7, 0))
    log.save(state=HardState(2, 7, 2), must_sync=False)
    snapshot = SnapshotRecord(2, 2, ConfState((7,)))
    log.wal.save_snapshot(snapshot, lambda: write_snap(str(tmp_path), snapshot, FileOps(), b"v2"), log.heard.append)
    log.close()
    contents = log.read(2)
    assert contents.snapshots == [SnapshotRecord(0, 0), snapshot] and contents.hard_state.commit == 2
    file = tmp_path / "0000000000000002-0000000000000002.snap"
    assert decode_snap(file.read_bytes(), str(file)) == (snapshot, b"v2")


def test_purge_keeps_only_the_newest_snap_files(tmp_path: Path) -> None:
    for index in range(1, 8):
        write_snap(str(tmp_path), SnapshotRecord(index, 2, ConfState((7,))), FileOps())
    (tmp_path / "other").touch()
    purge_snaps(str(tmp_path), 0)
    assert len(os.listdir(tmp_path)) == 8
    purge_snaps(str(tmp_path), 5)
    assert sorted(os.listdir(tmp_path))[0].endswith("0003.snap") and len(os.listdir(tmp_path)) == 6


def test_error_for_a_corrupt_snap_file_includes_the_file_name() -> None:
    with pytest.raises(CorruptWal, match=r"x\.snap: corrupt snapshot file: checksum mismatch"):
        decode_snap(b"\x08\x01\x12\x02ab", "x.snap")


def test_snapshot_records_written_by_etcd_are_decoded() -> None:
    """etcd 3.7.1 wrote this WAL with --snapshot-count 10."""
    decoder = RecordDecoder((TESTDATA / "etcd-3.7.1-snapshot.wal").read_bytes())
    found = []
    while record := decoder.next():
        found.append(record.type)
    assert found.count(RecordType.SNAPSHOT) == 2


def test_temporary_segment_left_by_a_crash_is_reused(stepped: OpenLog) -> None:
    """A crash can leave 0.tmp with arbitrary contents."""
    log = stepped()
    log.save(value(1))
    log.close()
    Path(log.directory, "0.tmp").write_bytes(b"left over" * 10_000)
    log = stepped()
    log.save(*(value(index) for index in range(2, 80)))
    log.save(value(80))
    log.close()
    assert log.read().last_index == 80 and len(list_segments(log.directory)) == 2


def test_missing_segment_is_reported_as_corruption(stepped: OpenLog) -> None:
    log = stepped()
    log.save(*(value(index) for index in range(1, 80)))
    log.save(*(value(index) for index in range(80, 160)))
    log.save(value(160))
    log.close()
    first, second, *_ = list_segments(log.directory)
    os.unlink(second.path)
    with pytest.raises(CorruptWal, match="WAL segment 1 is missing before this file"):
        read_wal(log.directory)
    os.unlink(first.path)
    with pytest.raises(CorruptWal):
        read_wal(log.directory)


def test_wal_without_segments_is_reported_as_corruption(tmp_path: Path) -> None:
    with pytest.raises(CorruptWal, match="no WAL segment found"):
        read_wal(str(tmp_path / "nothing"))


def test_wal_is_reported_as_corrupt_if_it_ends_before_the_last_entry_that_the_database_applied(
    stepped: OpenLog,
) -> None:
    log = stepped()
    log.save(value(1))
    log.close()
    with pytest.raises(CorruptWal, match="the WAL ends at entry 1, but the database is at entry 5"):
        log.read(5)


def test_uncommitted_entries_may_be_overwritten(stepped: OpenLog) -> None:
    """A new leader can overwrite a follower's uncommitted entries."""
    log = stepped()
    log.save(value(1), value(2), value(3))
    log.save(Entry(5, 2, 0, b"other"))
    log.close()
    assert log.read().entries == [value(1), Entry(5, 2, 0, b"other")]


def test_wal_reports_its_size_and_counts_written_bytes_and_syncs(stepped: OpenLog) -> None:
    log = stepped()
    assert isinstance(log.wal, WriteAheadLog) and log.wal.size < 200
    log.wal.save(Ready(1, None, [value(1)], [], True), log.heard.append)
    log.settle()
    assert log.wal.bytes_written > 1000 and log.wal.sync_timings.count == 1
    log.close()
