"""The web UI's index has the correct state for every point in time of an archive."""

from __future__ import annotations

import tempfile
from pathlib import Path

from hypothesis import given, settings
from pyetcd.backup.file_names import BaseSnapshot
from pyetcd.backup.recording.buffer import ChangeBuffer
from pyetcd.backup.recording.merge import merge_small_files
from pyetcd.backup.storage.storage import Storage
from pyetcd.backup.time_to_revision import RevisionTimestamp
from pyetcd.backup.ui.index import Index
from pyetcd.backup.ui.indexer import Indexer
from pyetcd.backup.ui.key_history import read_value, versions
from pyetcd.backup.ui.listing import MAX_COUNT, PAGE, KeyQuery, descend_single_groups, entries

from pyetcd.cli.backup.run import PlainLog
from pyetcd.remote_cluster.error_tracker import ErrorTracker
from pyetcd.server.datadir.state_at_revision import key_at, key_rows
from tests.backup.random_histories import STEPS, replay
from tests.backup.recorded import Recording, Source, State
from tests.examples import examples


def read(storage: Storage) -> Indexer:
    reading = Indexer(storage, Index(), key_rows, ErrorTracker(PlainLog()))
    reading.read()
    return reading


def state_at(reading: Indexer, step: int) -> dict[bytes, bytes]:
    """Return the keys and values that the web UI shows at a step."""
    found = {}
    for entry in entries(reading.index, KeyQuery(step))[0]:
        version = versions(reading.index, entry.name, step)[0]
        found[entry.name] = read_value(reading.archive, entry.name, version, key_at).value
    return found


def values(state: State) -> dict[bytes, bytes]:
    return {key: kv.value for key, kv in state.items()}


def steps(index: Index) -> dict[int, int]:
    """Return the step of each revision."""
    return dict(index.query("SELECT revision, step FROM steps", {}))


@settings(max_examples=examples(40))
@given(steps_made=STEPS)
def test_index_has_the_correct_keys_and_values_at_every_revision(steps_made: list[tuple[str, object]]) -> None:
    with tempfile.TemporaryDirectory() as folder:
        source, recording, lost = replay(steps_made, Path(folder, "archive"))
        reading = read(recording.storage)
        known = steps(reading.index)
        assert set(range(2, source.revision + 1)) - lost <= known.keys()
        for revision, step in known.items():
            assert state_at(reading, step) == values(source.states[revision])
        reading.index.close()


def test_index_follows_growing_archive_while_files_are_merged(tmp_path: Path) -> None:
    source = Source()
    recording = Recording(source, tmp_path / "archive")
    reading = read(recording.storage)
    for n in range(230):
        source.now += 1000
        source.write([(b"k%d" % (n % 7), b"%d" % n)])
        recording.hear()
        recording.ask()
        recording.write()
        if n % 60 == 0:
            merge_small_files(recording.storage)
            reading.read()
    reading.read()
    assert state_at(reading, reading.index.last.number) == values(source.states[-1])
    assert len(steps(reading.index)) == reading.index.last.number == source.revision


def test_index_shows_both_timelines_after_source_is_restored_from_older_backup(tmp_path: Path) -> None:
    source = Source()
    source.write([(b"kept", b"1"), (b"changed", b"old")])
    recording = Recording(source, tmp_path / "archive")
    source.now += 1000
    source.write([(b"changed", b"new"), (b"lost", b"1")])
    recording.hear()
    recording.ask()
    recording.write()
    restored = Source(source.now + 1000, source.events[:3], source.states[:3], source.times[:3])
    restored.write([(b"changed", b"NEW")])  # the same revision and size as in the first timeline
    restored.snapshot(recording.storage.incoming("base"), 0)
    recording.storage.take(recording.storage.incoming("base"), BaseSnapshot(2, 3, 0, 2, restored.now).name)
    recording.source, recording.buffer = restored, ChangeBuffer(2, 3, RevisionTimestamp(restored.now, 3))
    restored.now += 1000
    restored.write([(b"later", b"1")])
    recording.hear()
    recording.ask()
    recording.write()
    reading = read(recording.storage)
    last = reading.index.last.number
    assert state_at(reading, last) == {b"kept": b"1", b"changed": b"NEW", b"later": b"1"}
    before = reading.index.step_at(source.times[-1]).number
    assert state_at(reading, before) == {b"kept": b"1", b"changed": b"new", b"lost": b"1"}
    changed = {each.name: each.what for each in entries(reading.index, KeyQuery(last, since=before))[0]}
    assert changed == {b"changed": "changed", b"lost": "deleted", b"later": "new"}


def test_key_listing_counts_prefixes_and_paginates(tmp_path: Path) -> None:
    source = Source()
    source.write([(b"/registry/pods/shop/%04d" % n, b"x") for n in range(MAX_COUNT + 50)])
    source.write([(b"/registry/pods/other", b"x")])
    recording = Recording(source, tmp_path / "archive")
    index = read(recording.storage).index
    now = index.last.number
    assert descend_single_groups(index, KeyQuery(now)) == b"/registry/pods/"
    below, following = entries(index, KeyQuery(now, b"/registry/pods/"))
    assert [(each.name, each.keys) for each in below] == [
        (b"/registry/pods/other", 0),
        (b"/registry/pods/shop/", MAX_COUNT),
    ]
    assert following is None
    names, begin = [], b""
    while begin is not None:
        page, begin = entries(index, KeyQuery(now, b"/registry/pods/shop/"), begin)
        assert len(page) <= PAGE
        names += [each.name for each in page]
    assert names == [b"/registry/pods/shop/%04d" % n for n in range(MAX_COUNT + 50)]
    assert [each.name for each in entries(index, KeyQuery(now, text=b"/0042"))[0]] == [b"/registry/pods/shop/0042"]
