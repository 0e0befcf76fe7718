"""``pyetcd backup history`` lists every change of a key, and ``check`` reports corrupt files."""

from __future__ import annotations

import json
from base64 import b64decode
from pathlib import Path

import pytest

from pyetcd.cli.main import main
from tests.backup.recorded import NOON, Recording, Source


@pytest.fixture
def archive(tmp_path: Path) -> Path:
    source = Source()
    source.write([(b"old", b"from before")])
    recording = Recording(source, tmp_path / "archive")
    writes = [
        [(b"app", b'{"image": "one", "replicas": 2}')],
        [(b"app", b'{"image": "two", "replicas": 2}'), (b"apple", b"7")],
        [(b"app", None), (b"old", b"new")],
        [(b"/registry/secrets/default/token", b"hush")],
    ]
    for number, each in enumerate(writes):
        source.now = NOON + 1000 * (number + 1)
        source.write(each)
        recording.hear()
        recording.ask()
        recording.write()
        if number == 1:
            recording.base()
    return tmp_path / "archive"


def history(archive: Path, capsys: pytest.CaptureFixture[str], *words: str) -> str:
    assert main(["backup", "history", str(archive), *words]) == 0
    return capsys.readouterr().out


def test_history_of_deleted_key_shows_its_versions_and_diffs(archive: Path, capsys: pytest.CaptureFixture[str]) -> None:
    reported = history(archive, capsys, "app").splitlines()
    assert [line.split("revision")[1].split() for line in reported if "revision" in line] == [
        ["3", "app", "version", "1"],
        ["4", "app", "version", "2"],
        ["5", "app", "deleted"],
    ]
    assert '    - "image": "one",' in reported and '    + "image": "two",' in reported


def test_history_shows_no_timestamp_for_a_change_that_is_known_only_from_the_first_snapshot(
    archive: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    first, *_ = history(archive, capsys, "old").splitlines()
    assert first.startswith("before the archive")


def test_history_filters_by_prefix_and_time(archive: Path, capsys: pytest.CaptureFixture[str]) -> None:
    reported = history(archive, capsys, "app", "--prefix", "--since=2027-01-15T08:00:02Z", "--json").splitlines()
    found = [json.loads(line) for line in reported]
    assert [(b64decode(each["key"]), each["revision"]) for each in found] == [(b"app", 4), (b"apple", 4), (b"app", 5)]


def test_secrets_are_hidden_without_show_secrets_flag(archive: Path, capsys: pytest.CaptureFixture[str]) -> None:
    key = "/registry/secrets/default/token"
    assert "hush" not in history(archive, capsys, key) + history(archive, capsys, key, "--json")
    assert "hush" in history(archive, capsys, key, "--show-secrets")


@pytest.mark.parametrize(
    ("words", "why"),
    [
        (["never"], "key never not found in the archive. To include all keys that begin with this text, add --prefix"),
        (["caf\udce9"], "key caf"),
        (["never", "--prefix"], "no keys with the prefix never"),
        (["app", "--until=2020-01-01"], "no changes to app found in the selected time range"),
    ],
)
def test_history_command_fails_and_says_what_was_not_found_if_no_change_matches(
    archive: Path, capsys: pytest.CaptureFixture[str], words: list[str], why: str
) -> None:
    assert main(["backup", "history", str(archive), *words]) == 1
    assert why in capsys.readouterr().err


def test_check_command_reports_every_corrupt_file_by_name(archive: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["backup", "check", str(archive)]) == 0
    assert capsys.readouterr().out.endswith("whole\n")
    damaged = [sorted(archive.glob("base_*"))[0], *sorted(archive.glob("changes_*"))[2:4]]
    for file in damaged:
        data = bytearray(file.read_bytes())
        data[len(data) // 2] ^= 0xFF
        data[-10] ^= 0xFF
        file.write_bytes(data)
    assert main(["backup", "check", str(archive)]) == 1
    reported = capsys.readouterr().out
    assert all(str(file) in reported for file in damaged) and reported.endswith("NOT whole\n")


def test_history_with_the_deleted_option_lists_each_deletion_and_the_revision_before_it(
    archive: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (line,) = history(archive, capsys, "--deleted", "--since=2027-01-15T08:00:02Z").splitlines()
    assert line.endswith("app  deleted  (before: --revision 4)")
    assert history(archive, capsys, "--deleted", "--prefix", "ap").splitlines() == [line]
    assert main(["backup", "history", str(archive), "--deleted", "--since=2027-01-15T08:00:04Z"]) == 1


def test_key_history_shows_a_diff_for_the_first_change_after_the_requested_start_time(
    archive: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert '- "image": "one",' in history(archive, capsys, "app", "--since=2027-01-15T08:00:02Z")


def test_history_with_the_since_option_does_not_read_older_archive_files(
    archive: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    for file in (*archive.glob("base_*"), min(archive.glob("changes_*"))):
        file.write_bytes(b"unreadable")
    assert len(history(archive, capsys, "--prefix", "", "--since=2027-01-15T08:00:03Z", "--json").splitlines()) == 3


def test_history_fails_when_a_change_file_is_missing(archive: Path, capsys: pytest.CaptureFixture[str]) -> None:
    sorted(archive.glob("changes_*"))[2].unlink()
    assert main(["backup", "history", str(archive), "app"]) == 1
    assert "the history is incomplete" in capsys.readouterr().err
