"""What the disk does not take is kept, and written before anything else."""

from __future__ import annotations

import threading
from pathlib import Path

import pytest
from pyetcd.backup.archive import Archive
from pyetcd.backup.recording import draft as drafts
from pyetcd.backup.recording.joining import COUNT

from tests.backup.recorded import Recording, Source
from tests.backup.test_any_history import restored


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


def test_nothing_is_lost_while_the_disk_is_full(recording: Recording, monkeypatch: pytest.MonkeyPatch) -> None:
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
    assert not archive.timeline.gaps()
    assert restored(archive, recording.source.revision) == recording.source.states[-1]


def test_the_watch_waits_while_there_is_no_room(recording: Recording, monkeypatch: pytest.MonkeyPatch) -> None:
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
        assert recording.draft.bytes < 400
        recording.write()


def test_small_files_are_joined(recording: Recording) -> None:
    for number in range(2 * COUNT + 5):
        step(recording, number)
        recording.write()
    archive = Archive(recording.storage)
    assert len(archive.timeline.changes) < COUNT and not archive.timeline.gaps()
    for revision in range(2, recording.source.revision, 50):
        assert restored(archive, revision) == recording.source.states[revision]
