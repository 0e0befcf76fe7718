"""A time just after a restore or a compaction of the source resolves to a revision that the archive has, or to none."""

from unittest.mock import Mock

import pytest
from pyetcd.backup.archive import Archive
from pyetcd.backup.archive_summary import as_dict, as_text
from pyetcd.backup.errors import NotRestorable
from pyetcd.backup.recording.retention import apply_retention
from pyetcd.backup.time_format import format_time, format_utc_time
from pyetcd.backup.time_to_revision import revision_at

from tests.backup.recorded import NOON, record_five_seconds


@pytest.fixture
def recording(tmp_path):
    return record_five_seconds(tmp_path / "archive")


def interrupt(recording, cause, seconds=3):
    """Resume the backup after an outage, during which the source reached revision 9."""
    recording.source.now += seconds * 1000
    for number in range(3):
        recording.source.write([(b"b", b"%d" % number)])
    if cause == "restore":
        recording.new_timeline(recording.source, is_restored=True)
    else:
        recording.lose(recording.source.revision)


def expire(recording, cutoff):
    apply_retention(recording.storage, cutoff, 0, recording.build_base)
    return Archive(recording.storage)


@pytest.mark.parametrize("cause", ["restore", "compaction"])
@pytest.mark.parametrize("files_before_first_poll", [0, 1, 2])
def test_time_in_a_short_gap_is_refused_even_if_changes_arrive_before_the_first_poll(
    recording, cause, files_before_first_poll
):
    interrupt(recording, cause)
    for _ in range(files_before_first_poll):
        recording.source.write([(b"c", b"early")])
        recording.hear()
        recording.write()
    recording.second((b"c", b"polled"))
    archive = Archive(recording.storage)
    with pytest.raises(NotRestorable, match="has a gap") as refusal:
        revision_at(archive, NOON + 6500)
    assert refusal.value.nearest == (NOON + 5000, NOON + 9000)
    assert [revision_at(archive, each).revision for each in refusal.value.nearest] == [6, recording.source.revision]


def expire_into_gap(recording, cause, seconds):
    """Delete everything before a gap. Return the archive and the time of the first poll after the gap."""
    interrupt(recording, cause, seconds)
    recording.second((b"c", b"1"))
    start = recording.source.now
    recording.second((b"c", b"2"))
    archive = expire(recording, NOON + 6000)
    assert {each.timeline for each in archive.catalog.changes} == {2 if cause == "restore" else 1}
    assert archive.catalog.changes[0].first == 10
    return archive, start


def listed_start(archive):
    return as_dict(archive)["restorable"][0]["since"]


@pytest.mark.parametrize("cause", ["restore", "compaction"])
@pytest.mark.parametrize("seconds", [3, 60])
@pytest.mark.parametrize("moment", [NOON + 1000, NOON + 5000, NOON + 6500])
def test_time_before_the_end_of_a_gap_names_the_archives_start_once_the_earlier_files_have_expired(
    recording, cause, seconds, moment
):
    archive, start = expire_into_gap(recording, cause, seconds)
    with pytest.raises(NotRestorable, match=f"the archive begins at {format_time(start)}"):
        revision_at(archive, moment)
    assert revision_at(archive, start).revision == 10


@pytest.mark.parametrize("cause", ["restore", "compaction"])
@pytest.mark.parametrize("seconds", [3, 60])
def test_list_starts_after_a_gap_once_the_earlier_files_have_expired(recording, cause, seconds):
    archive, start = expire_into_gap(recording, cause, seconds)
    assert listed_start(archive) == format_utc_time(start)
    assert as_text(archive).splitlines()[-1].startswith(format_time(start))


def test_list_starts_at_the_first_poll_of_a_new_archive(recording):
    assert listed_start(Archive(recording.storage)) == format_utc_time(NOON)


def test_list_works_if_the_oldest_change_file_is_corrupt(recording):
    recording.storage.write(Archive(recording.storage).catalog.changes[0].name, b"damaged")
    assert listed_start(Archive(recording.storage)) == format_utc_time(NOON)


def test_list_works_if_the_oldest_change_file_cannot_be_read(recording, monkeypatch):
    archive = Archive(recording.storage)
    monkeypatch.setattr(archive, "read_changes", Mock(side_effect=PermissionError))
    assert listed_start(archive) == format_utc_time(NOON)


def test_earliest_listed_time_stays_restorable_if_a_change_arrived_after_its_poll(recording):
    recording.source.now += 1000
    recording.ask()
    recording.source.write([(b"a", b"after the poll")])
    recording.hear()
    recording.write()
    for number in range(2):
        recording.second((b"b", b"%d" % number))
    archive = expire(recording, NOON + 6000)
    assert archive.catalog.restorable_ranges()[0].since == NOON + 6000
    assert listed_start(archive) == format_utc_time(NOON + 6000)
    assert [revision_at(archive, NOON + each).revision for each in (6000, 7000)] == [6, 8]
