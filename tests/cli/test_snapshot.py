"""``pyetcd snapshot``: its output matches etcdutl's, and a failed restore leaves no files behind."""

from __future__ import annotations

import hashlib
import os
import shutil
import subprocess
import sys
from collections import Counter
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import pytest

from pyetcd.cli.snapshot import BAD_ARGUMENTS, FAILED, main
from pyetcd.go_compat.sizes import human_bytes
from pyetcd.server.bootstrap import identity
from pyetcd.server.datadir import revision_bump
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.revision import main_key, pack, to_key
from pyetcd.storage.bbolt.page import PAGE_SIZE, Row
from pyetcd.storage.bbolt.reader import leaf_rows
from pyetcd.storage.bbolt.snapshot_file import write_snapshot
from pyetcd.storage.bbolt.writer import BboltImage
from pyetcd.storage.data_directory import lock_directory
from pyetcd.storage.rocksdb_backend import RocksBackend
from pyetcd.storage.wal_reader import read_wal
from tests.cli.snapshot_files import ME, image, restore, rows
from tests.migrate.small_disk import SmallDisk
from tests.servers import NotReady, Server, command_under_test
from tests.upstream_tools import require_tool


@pytest.fixture
def snapshot(tmp_path: Path) -> Path:
    path = tmp_path / "snapshot.db"
    path.write_bytes(image() + hashlib.sha256(image()).digest())
    return path


def state(target: Path) -> dict[Bucket, list[Row]]:
    backend = RocksBackend(str(target / "member/snap/rocks"))
    try:
        return {bucket: backend.scan(bucket, b"", None) for bucket in Bucket}
    finally:
        backend.close()


def test_restore_copies_the_snapshot_data_and_replaces_the_member_list(snapshot: Path, tmp_path: Path) -> None:
    target = tmp_path / "data"
    assert restore(snapshot, target) == 0
    found = state(target)
    for bucket in (Bucket.KEY, Bucket.AUTH, Bucket.LEASE):
        assert found[bucket] == rows()[bucket]
    ((key, member),) = found[Bucket.MEMBERS]
    member_id, _ = identity(read_wal(str(target / "member/wal")))
    assert key == b"%x" % member_id and b'"peerURLs":["http://10.0.0.1:2380"],"name":"m1"' in member
    assert found[Bucket.MEMBERS_REMOVED] == []
    meta = dict(found[Bucket.META])
    assert (meta[b"consistent_index"], meta[b"term"]) == ((1).to_bytes(8, "big"),) * 2
    assert meta[b"confState"] == b'{"voters":[%d],"auto_leave":false}' % member_id
    assert meta[b"storageVersion"] == b"3.7.0"


def test_server_does_not_start_on_a_data_directory_whose_restore_was_interrupted(
    snapshot: Path, tmp_path: Path
) -> None:
    """The restore is killed after it copies the rows, and before it writes the new members and the WAL."""
    ending = "import os, sys, pyetcd.server.datadir.restore as r; r._store_members = lambda *_: os._exit(9); "
    program = ending + "from pyetcd.cli.snapshot import main; main(sys.argv[1:])"
    server = Server(command_under_test(), tmp_path)
    arguments = ["restore", str(snapshot), f"--data-dir={server.data_dir}", *ME]
    assert subprocess.run([sys.executable, "-c", program, *arguments]).returncode == 9
    with pytest.raises(NotReady, match=r"no WAL found in .* If a restore was interrupted, repeat the restore"):
        server.start()


def test_restore_into_directory_locked_by_another_process_fails_without_removing_the_directory(
    snapshot: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The directory belongs to another restore that has just started, so it must not be removed."""
    held = lock_directory(str(tmp_path / "data"))
    assert restore(snapshot, tmp_path / "data", f"--wal-dir={tmp_path / 'log'}") == FAILED
    assert "is in use by process" in capsys.readouterr().err
    assert (tmp_path / "data").is_dir() and not (tmp_path / "log").exists()
    os.close(held)
    assert restore(snapshot, tmp_path / "data") == 0


def test_restoring_with_different_cluster_tokens_produces_different_ids(snapshot: Path, tmp_path: Path) -> None:
    found = set()
    for token in ("one", "two"):
        assert restore(snapshot, tmp_path / token, f"--initial-cluster-token={token}") == 0
        found.add(identity(read_wal(str(tmp_path / token / "member/wal"))))
    assert len(found) == 2


def test_three_restored_members_share_cluster_id_and_raft_log(snapshot: Path, tmp_path: Path) -> None:
    urls = {name: f"http://10.0.0.{name[1]}:2380" for name in ("m1", "m2", "m3")}
    cluster = "--initial-cluster=" + ",".join(f"{name}={url}" for name, url in urls.items())
    logs = {}
    for name, url in urls.items():
        target = tmp_path / name
        flags = [f"--name={name}", cluster, f"--initial-advertise-peer-urls={url}", f"--data-dir={target}"]
        assert main(["restore", str(snapshot), *flags]) == 0
        logs[name] = read_wal(str(target / "member/wal"))
        assert len(state(target)[Bucket.MEMBERS]) == 3
    assert {log.hard_state.commit for log in logs.values()} == {3} == {log.last_index for log in logs.values()}
    assert len({identity(log)[0] for log in logs.values()}) == 3
    assert len({identity(log)[1] for log in logs.values()}) == 1
    assert len({tuple(entry.data for entry in log.entries) for log in logs.values()}) == 1


def test_restore_writes_wal_to_wal_dir(snapshot: Path, tmp_path: Path) -> None:
    assert restore(snapshot, tmp_path / "data", f"--wal-dir={tmp_path / 'log'}") == 0
    assert read_wal(str(tmp_path / "log")).last_index == 1
    assert not (tmp_path / "data/member/wal").exists()


def test_restoring_a_snapshot_without_a_checksum_requires_the_skip_hash_check_option(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / "db"
    path.write_bytes(image())
    assert restore(path, tmp_path / "data") == FAILED
    assert capsys.readouterr().err == "Error: snapshot missing hash but --skip-hash-check=false\n"
    assert restore(path, tmp_path / "data", "--skip-hash-check=false") == FAILED
    assert restore(path, tmp_path / "data", "--skip-hash-check") == 0


def test_restore_with_the_bump_revision_option_increases_the_revision(snapshot: Path, tmp_path: Path) -> None:
    """The --mark-compacted option marks the new revision as compacted."""
    assert restore(snapshot, tmp_path / "data", "--bump-revision=100", "--mark-compacted") == 0
    found = state(tmp_path / "data")
    assert found[Bucket.KEY][-1] == (main_key(105), b"")
    assert dict(found[Bucket.META])[b"scheduledCompactRev"] == main_key(105)


def test_clock_bump_does_not_accumulate_when_a_restored_cluster_is_restored_again(
    snapshot: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for now in (18_000_000_000_000, 18_000_000_000_001):
        monkeypatch.setattr(revision_bump, "time_ns", lambda now=now: now * 100_000)
        data_dir = tmp_path / str(now)
        assert restore(snapshot, data_dir, "--bump-revision=clock", "--mark-compacted") == 0
        assert state(data_dir)[Bucket.KEY][-1] == (main_key(now), b"")
        snapshot = data_dir.with_suffix(".db")
        assert main(["save", f"--data-dir={data_dir}", str(snapshot)]) == 0


@pytest.mark.parametrize(("now", "others", "bump"), [(105, ",b=http://localhost:2381", 100), (5, "", 1_000_000_000)])
def test_clock_bump_fails_and_suggests_a_number_for_several_members_or_a_clock_that_is_behind(
    snapshot: Path,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    now: int,
    others: str,
    bump: int,
) -> None:
    monkeypatch.setattr(revision_bump, "time_ns", lambda: now * 100_000)
    url = "http://localhost:2380"
    flags = (f"--initial-cluster=m1={url}{others}", f"--initial-advertise-peer-urls={url}", "--mark-compacted")
    assert restore(snapshot, tmp_path / "data", "--bump-revision=clock", *flags) == FAILED
    assert f"'--bump-revision {bump}'" in capsys.readouterr().err
    assert restore(snapshot, tmp_path / "data", f"--bump-revision={bump}", *flags) == 0


@pytest.mark.parametrize("flags", [["--bump-revision=5"], ["--mark-compacted"], ["--bump-revision=-1"], ["--unknown"]])
def test_restore_with_invalid_options_fails_without_creating_the_data_directory(
    snapshot: Path, tmp_path: Path, flags: list[str]
) -> None:
    assert restore(snapshot, tmp_path / "data", *flags) == BAD_ARGUMENTS
    assert not (tmp_path / "data").exists()


@pytest.mark.parametrize(
    ("flag", "words"),
    [
        ("--name=m2", "couldn't find local name"),
        ("--initial-advertise-peer-urls=http://10.0.0.2:2380", "missing from --initial-advertise-peer-urls"),
        ("--initial-advertise-peer-urls=10.0.0.1", "URL scheme must be http"),
    ],
)
def test_restore_fails_if_member_does_not_match_initial_cluster(
    snapshot: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str], flag: str, words: str
) -> None:
    assert restore(snapshot, tmp_path / "data", flag) == FAILED
    assert words in capsys.readouterr().err
    assert not (tmp_path / "data").exists()


def test_restore_into_a_nonempty_data_or_wal_directory_fails_and_leaves_the_directory_unchanged(
    snapshot: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    target = tmp_path / "data"
    target.mkdir()
    (target / "precious").write_text("mine")
    assert restore(snapshot, target) == FAILED
    assert "not empty" in capsys.readouterr().err
    assert restore(snapshot, tmp_path / "new", f"--wal-dir={target}") == FAILED
    assert f'wal-dir "{target}" exists' in capsys.readouterr().err
    assert (target / "precious").read_text() == "mine" and not (tmp_path / "new").exists()


@pytest.mark.parametrize("place", [0, 70, PAGE_SIZE * 3, -1])
def test_status_and_restore_commands_fail_when_one_byte_of_the_snapshot_is_corrupt(
    snapshot: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str], place: int
) -> None:
    """The error reports a checksum mismatch."""
    data = bytearray(snapshot.read_bytes())
    data[place] ^= 1
    snapshot.write_bytes(data)
    assert restore(snapshot, tmp_path / "data") == FAILED == main(["status", str(snapshot)])
    assert "expected sha256" in capsys.readouterr().err
    assert not (tmp_path / "data").exists()


def test_restore_detects_a_corrupt_database_page_even_if_the_snapshot_has_no_checksum(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / "db"
    data = image()
    path.write_bytes(data[: 2 * PAGE_SIZE] + bytes(PAGE_SIZE) + data[3 * PAGE_SIZE :])
    assert restore(path, tmp_path / "data", "--skip-hash-check") == FAILED
    assert "bucket key: page 2: the header has the wrong page ID 0" in capsys.readouterr().err
    assert not (tmp_path / "data").exists()


@pytest.mark.parametrize("raw", [b"short", b"17 bytes of noise", to_key(pack(2, 0)) + b"x"])
def test_snapshot_status_fails_if_the_key_bucket_contains_a_malformed_revision(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], raw: bytes
) -> None:
    data: dict[str, list[Row]] = {bucket: [] for bucket in Bucket}
    data[Bucket.KEY] = [(raw, b"\x0a\x01k")]
    made = BboltImage(data, data.__getitem__)
    list(made.measure())
    path = tmp_path / "db"
    path.write_bytes(b"".join(made.pages()))
    assert main(["status", str(path)]) == FAILED
    assert f"bucket 'key': row {raw.hex()} is not a valid key revision" in capsys.readouterr().err


def many_revisions(tmp_path, last=()):
    data = {bucket: [] for bucket in Bucket}
    data[Bucket.KEY] = [*((to_key(pack(main, 0)), b"\x0a\x01k" + bytes(100)) for main in range(2, 3002)), *last]
    write_snapshot(tmp_path / "db", data.__getitem__)
    return data[Bucket.KEY]


@pytest.mark.parametrize("has_hard_links", [True, False])
def test_restore_into_several_tables_decodes_each_revision_once(tmp_path, monkeypatch, has_hard_links):
    expected, decoded = many_revisions(tmp_path), Counter()
    monkeypatch.setattr("pyetcd.storage.rocksdb_ingestion.TABLE_BYTES", 1)
    if not has_hard_links:
        monkeypatch.setattr("os.link", Mock(side_effect=PermissionError))

    def counted(*arguments):
        found = leaf_rows(*arguments)
        decoded.update(key for key, _ in found)
        return found

    monkeypatch.setattr("pyetcd.storage.bbolt.reader.leaf_rows", counted)
    assert restore(tmp_path / "db", tmp_path / "data") == 0
    assert {decoded[key] for key, _ in expected[:-100]} == {1}  # The last page also gives the revision.
    assert state(tmp_path / "data")[Bucket.KEY] == expected
    assert not list((tmp_path / "data").rglob("ingested*"))


def test_restore_leaves_no_directory_if_a_revision_after_the_first_tables_is_malformed(tmp_path, monkeypatch, capsys):
    many_revisions(tmp_path, [(to_key(pack(4000, 0)), b"noise")])
    monkeypatch.setattr("pyetcd.storage.rocksdb_ingestion.TABLE_BYTES", 1)
    assert restore(tmp_path / "db", tmp_path / "data") == FAILED
    assert "is not a valid key revision" in capsys.readouterr().err
    assert not (tmp_path / "data").exists()


@pytest.mark.all
def test_restore_leaves_no_directory_if_the_disk_fills_during_the_copy(tmp_path, capsys):
    data = {bucket: [] for bucket in Bucket}
    data[Bucket.KEY] = [(to_key(pack(main, 0)), b"\x0a\x01k" + bytes(100_000)) for main in range(2, 40)]
    write_snapshot(tmp_path / "db", data.__getitem__)
    with closing(SmallDisk(tmp_path / "disk", 2)) as disk:
        assert restore(tmp_path / "db", disk.path / "data") == FAILED
        assert "No space left on device" in capsys.readouterr().err
        assert not list(disk.path.iterdir())


def test_status_and_restore_commands_fail_when_the_snapshot_file_is_missing(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["status", str(tmp_path / "none")]) == FAILED == restore(tmp_path / "none", tmp_path / "data")
    assert "No such file" in capsys.readouterr().err


@pytest.mark.parametrize("form", ["simple", "json", "fields", "table"])
def test_status_output_matches_etcdutl(snapshot: Path, capsys: pytest.CaptureFixture[str], form: str) -> None:
    official = subprocess.run(
        [str(require_tool("etcdutl")), "snapshot", "status", str(snapshot), "-w", form], capture_output=True, text=True
    )
    assert main(["status", str(snapshot), "-w", form]) == 0
    assert official.returncode == 0 and capsys.readouterr().out == official.stdout


def test_restore_result_matches_etcdutl(snapshot: Path, tmp_path: Path) -> None:
    """Both tools must produce the same members and the same position in the Raft log."""
    done = subprocess.run(
        [
            str(require_tool("etcdutl")),
            "snapshot",
            "restore",
            str(snapshot),
            f"--data-dir={tmp_path / 'official'}",
            *ME,
        ],
        capture_output=True,
        text=True,
    )
    assert done.returncode == 0, done.stderr
    copied = tmp_path / "db"
    shutil.copy(tmp_path / "official/member/snap/db", copied)
    assert restore(snapshot, tmp_path / "ours") == restore(copied, tmp_path / "again", "--skip-hash-check") == 0
    assert state(tmp_path / "ours") == state(tmp_path / "again")
    official, ours = (read_wal(str(tmp_path / name / "member/wal")) for name in ("official", "ours"))
    assert (official.metadata, official.hard_state) == (ours.metadata, ours.hard_state)
    assert (official.entries, official.snapshots) == (ours.entries, ours.snapshots)


@pytest.mark.parametrize(
    ("size", "text"),
    [(0, "0 B"), (9, "9 B"), (20, "20 B"), (999, "999 B"), (20480, "20 kB"), (1_050_000, "1.1 MB"), (10**10, "10 GB")],
)
def test_sizes_are_formatted_in_decimal_units(size: int, text: str) -> None:
    assert human_bytes(size) == text
