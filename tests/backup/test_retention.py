"""Old changes leave an archive, and all that is newer is given back as before."""

from __future__ import annotations

from pathlib import Path

import pytest
from pyetcd.backup.archive import Archive
from pyetcd.backup.recording.retention import thin_out

from pyetcd.cli.backup.base import BaseMaker
from pyetcd.cli.backup.check import hash_of
from pyetcd.pb.backup_pb2 import SourceHash
from tests.backup.recorded import NOON, Recording, Source
from tests.backup.test_any_history import restored

SECOND = 1000


@pytest.fixture
def recording(tmp_path: Path) -> Recording:
    """Thirty seconds of a cluster that is compacted now and then."""
    source = Source()
    source.write([(b"old", b"1"), (b"gone", b"1")])
    recording = Recording(source, tmp_path / "archive")
    for number in range(30):
        source.now = NOON + SECOND * (number + 1)
        source.write([(b"k%d" % (number % 4), b"%d" % number), (b"gone", None if number % 7 == 0 else b"2")])
        recording.hear()
        recording.ask()
        if number % 10 == 9:
            recording.draft.compacted(source.revision - 5)
        recording.write()
    return recording


def test_what_is_newer_is_as_it_was_and_takes_less_room(recording: Recording) -> None:
    before = Archive(recording.storage)
    questions = [SourceHash(revision=revision, compacted=20) for revision in range(22, recording.source.revision + 1)]
    hashes = [hash_of(before, question) for question in questions]
    thin_out(recording.storage, NOON + 20 * SECOND, 5 * SECOND, BaseMaker(str(recording.storage)))
    after = Archive(recording.storage)
    (stretch,) = after.timeline.stretches()
    assert not after.timeline.gaps()
    assert stretch.since == NOON + 20 * SECOND and len(after.sizes) < len(before.sizes) // 2
    for revision in range(22, recording.source.revision + 1):
        assert restored(after, revision) == recording.source.states[revision]
    assert [hash_of(after, question) for question in questions] == hashes


def test_a_little_more_than_wanted_is_kept_so_that_it_is_done_seldom(recording: Recording) -> None:
    before = recording.storage.sizes()
    thin_out(recording.storage, NOON + 4 * SECOND, 5 * SECOND, BaseMaker(str(recording.storage)))
    assert recording.storage.sizes() == before


def test_removal_that_was_cut_short_is_gone_on_with(recording: Recording, monkeypatch: pytest.MonkeyPatch) -> None:
    remove, removed = recording.storage.remove, list[str]()

    def remove_some(name: str) -> None:
        if len(removed) == 5:
            raise OSError("the disk is away")
        removed.append(name)
        remove(name)

    monkeypatch.setattr(recording.storage, "remove", remove_some)
    with pytest.raises(OSError, match="the disk is away"):
        thin_out(recording.storage, NOON + 20 * SECOND, 5 * SECOND, BaseMaker(str(recording.storage)))
    assert not Archive(recording.storage).timeline.gaps()
    monkeypatch.undo()
    thin_out(recording.storage, NOON + 21 * SECOND, 5 * SECOND, BaseMaker(str(recording.storage)))
    (stretch,) = Archive(recording.storage).timeline.stretches()
    assert stretch.since == NOON + 21 * SECOND
