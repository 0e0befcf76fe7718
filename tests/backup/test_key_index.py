"""Key indexes speed up queries without changing their results."""

from __future__ import annotations

from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from pyetcd.backup.archive import Archive
from pyetcd.backup.errors import CorruptArchive
from pyetcd.backup.key_history import HistoryQuery, HistoryReader, KeyChange
from pyetcd.backup.key_index import KeyIndex, KeySelector, encode_index
from pyetcd.backup.recording import indexing, merge_change_files

from pyetcd.cli.main import main
from pyetcd.server.datadir.state_at_revision import key_rows
from tests.backup.archiver import KEY
from tests.backup.recorded import NOON, Recording, Source
from tests.examples import examples

KEYS = st.lists(st.sampled_from(b"\0\1\2\3a"), min_size=1, max_size=3).map(bytes)
QUERIES = [
    HistoryQuery(),
    HistoryQuery(KeySelector(b"k1", is_prefix=False)),
    HistoryQuery(KeySelector(b"k1"), NOON + 5000, NOON + 15_000),
    HistoryQuery(only_deletions=True),
]


@settings(max_examples=examples(100))
@given(keys=st.lists(KEYS, max_size=8), wanted=KEYS | st.just(b""), is_prefix=st.booleans())
def test_key_index_finds_exactly_the_keys_that_match_a_key_or_prefix(
    keys: list[bytes], wanted: bytes, is_prefix: bool
) -> None:
    index = KeyIndex(encode_index("file", 0, [(key, at, 0, 0, 0) for at, key in enumerate(keys)], []), "file")
    selector = KeySelector(wanted, is_prefix)
    assert index.keys() == keys and list(index.revisions) == list(range(len(keys)))
    assert index.find(selector) == [at for at, key in enumerate(keys) if selector.matches(key)]


@pytest.fixture
def recording(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Recording:
    """Return a backup with two merged files that are large enough to be indexed."""
    monkeypatch.setattr(merge_change_files, "MAX_FILES", 10)
    monkeypatch.setattr(indexing, "MIN_REVISIONS", 10)
    monkeypatch.setattr(indexing, "MIN_SNAPSHOT_BYTES", 0)
    source = Source()
    source.write([(b"k1", b"old")])
    made = Recording(source, tmp_path / "archive", getattr(request, "param", b""))
    for number in range(24):
        made.second((b"k%d" % (number % 12), b"%d" % number), (b"gone", None if number % 2 else b"1"))
    for _ in range(2):
        merge_change_files.merge_small_files(made.storage)
    return made


def results(recording: Recording) -> list[list[KeyChange]]:
    return [list(HistoryReader(Archive(recording.storage), key_rows).changes(query)) for query in QUERIES]


@pytest.mark.parametrize("recording", [b"", KEY], indirect=True, ids=["plain", "encrypted"])
def test_history_is_the_same_with_and_without_indexes(recording: Recording) -> None:
    expected = results(recording)
    indexing.add_indexes(recording.storage, key_rows)
    assert sum(name.startswith("keys_") for name in recording.storage.sizes()) == 3
    assert all(expected) and results(recording) == expected


def test_corrupt_key_index_is_ignored_by_readers_but_makes_backup_check_fail(
    recording: Recording, tmp_path: Path
) -> None:
    expected = results(recording)
    indexing.add_indexes(recording.storage, key_rows)
    index = min((tmp_path / "archive").glob("keys_changes_*"))
    index.write_bytes(index.read_bytes()[:-1])
    assert results(recording) == expected
    assert main(["backup", "check", str(recording.storage)]) == 1


def test_corrupt_archive_file_is_detected_when_it_is_read_through_the_key_index(
    recording: Recording, tmp_path: Path
) -> None:
    indexing.add_indexes(recording.storage, key_rows)
    file = sorted((tmp_path / "archive").glob("changes_*"))[1]
    file.write_bytes(file.read_bytes()[:-1] + b"?")
    with pytest.raises(CorruptArchive, match=file.name):
        results(recording)
