"""Changes that cannot be written to disk are buffered, and are written before newer changes."""

from __future__ import annotations

import threading
from pathlib import Path
from random import Random

import pytest
from pyetcd.backup.archive import Archive
from pyetcd.backup.gaps import find_gaps
from pyetcd.backup.key_history import HistoryQuery, HistoryReader
from pyetcd.backup.recording import buffer as drafts
from pyetcd.backup.recording.merge_change_files import MAX_FILES, merge_small_files
from pyetcd.backup.restore_point import open_restore_point

from pyetcd.pb.rpc_pb2 import WatchResponse
from pyetcd.server.datadir.state_at_revision import key_rows
from tests.backup.recorded import Recording, Source
from tests.backup.restored_data import restored_keys


@pytest.fixture
def recording(tmp_path: Path) -> Recording:
    source = Source()
    source.write([(b"a", b"0")])
    return Recording(source, tmp_path / "archive")


def step(recording: Recording, number: int) -> None:
    recording.source.now += 1000
    recording.source.write([(b"a", b"%d" % number)])
    recording.hear()
    recording.ask()


def test_changes_received_while_the_disk_is_full_are_written_when_space_is_available_again(
    recording: Recording, monkeypatch: pytest.MonkeyPatch
) -> None:
    def full(*_: object, **__: object) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(recording.storage, "write", full)
    for number in range(3):
        step(recording, number)
        with pytest.raises(OSError, match="No space left"):
            recording.write()
    monkeypatch.undo()
    recording.write()
    archive = Archive(recording.storage)
    assert not find_gaps(archive.catalog)
    assert restored_keys(archive, recording.source.revision) == recording.source.states[-1]


def test_backup_stops_reading_watch_events_while_its_write_buffer_is_full(
    recording: Recording, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(drafts, "FULL_BYTES", 100)
    arrived = threading.Event()

    def bring_much() -> None:
        for number in range(50):
            recording.source.write([(b"a", b"%060d" % number)])
            recording.hear()
        arrived.set()

    threading.Thread(target=bring_much, daemon=True).start()
    assert not arrived.wait(0.5)
    while not arrived.wait(0.01):
        assert recording.buffer.bytes < 400
        recording.write()


def test_small_change_files_are_merged(recording: Recording) -> None:
    for number in range(2 * MAX_FILES + 5):
        step(recording, number)
        recording.write()
    parts = recording.storage.sizes().keys()
    merge_small_files(recording.storage)
    assert recording.storage.sizes().keys() > parts  # the original files stay for readers that have listed them
    merge_small_files(recording.storage)
    archive = Archive(recording.storage)
    assert len(archive.sizes) < MAX_FILES and not find_gaps(archive.catalog)
    for revision in range(2, recording.source.revision, 50):
        assert restored_keys(archive, revision) == recording.source.states[revision]


@pytest.mark.all
def test_repeated_merges_of_small_archive_files_leave_large_files_unchanged(recording: Recording) -> None:
    random = Random(1)
    for _ in range(40):
        recording.second((b"a", random.randbytes(700_000)))
    for _ in range(3):
        merge_small_files(recording.storage)
    archive = Archive(recording.storage)
    assert [each.last - each.first + 1 for each in archive.catalog.changes] == [1, 18, 18, 1, 1, 1]
    assert restored_keys(archive, 30) == recording.source.states[30]


@pytest.mark.parametrize("last", [3, 4, 5, 6])
def test_restore_applies_each_revision_once_if_two_archive_files_contain_it(recording: Recording, last: int) -> None:
    """The second file comes from a previous backup process."""
    source, replaced = recording.source, drafts.ChangeBuffer(1, 2, recording.buffer.start_mark)
    for number in range(3):
        source.write([(b"b", b"%d" % number)])
        recording.second((b"a", b"%d" % number))
    for revision in range(3, last + 1):
        replaced.add(
            source.times[revision], revision, WatchResponse(events=source.events[revision]).SerializeToString()
        )
    recording.writer.write(replaced)
    archive = Archive(recording.storage)
    with open_restore_point(archive, archive.catalog.plan_restore(8)) as found:
        assert [revision for each in found.changes() for revision in each.revisions] == list(range(3, 9))
    assert [each.revision for each in HistoryReader(archive, key_rows).changes(HistoryQuery())] == list(range(2, 9))
    assert not find_gaps(archive.catalog)


def test_restore_includes_a_lease_that_was_granted_between_two_writes_to_the_archive(
    recording: Recording,
) -> None:
    recording.second((b"a", b"1"))
    recording.buffer.record_leases({7: 500}, ())
    recording.write()
    recording.second((b"a", b"2"))
    archive = Archive(recording.storage)
    with open_restore_point(archive, archive.catalog.plan_restore(4)) as found:
        assert found.leases.ttls == {7: 500}
