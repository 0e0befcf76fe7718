"""``pyetcd check`` on intact and corrupt data directories of pyetcd and upstream etcd."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from pyetcd.cli.check_data_dir import CONSISTENT, INCONSISTENT, NOT_CHECKED, main
from pyetcd.consensus.raft.wal_records import Entry, HardState
from pyetcd.pb import auth_pb2 as authpb
from pyetcd.pb import lease_pb2 as leasepb
from pyetcd.server.datadir.check.report import Part
from pyetcd.server.datadir.check.wal import check_wal
from pyetcd.server.datadir.offline_wal import OfflineWal
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.key_value_codec import encode_tombstone
from pyetcd.state.mvcc.revision import main_key, pack, to_key
from pyetcd.state.mvcc.store import Store
from pyetcd.storage.bbolt.writer import BboltImage
from pyetcd.storage.data_directory import DataDirectory
from pyetcd.storage.file_ops import FileOps
from pyetcd.storage.rocksdb_backend import RocksBackend
from pyetcd.storage.wal import create_wal
from pyetcd.storage.wal_reader import SnapshotRecord, read_wal
from tests.cli.snapshot_files import restore, rows
from tests.server.history import FLAGS, fill, fingerprint, trim_preallocated_space
from tests.servers import Server, command_under_test, etcdctl
from tests.state.mvcc.encoding import encode_kv
from tests.upstream_tools import require_tool

Edit = Callable[[RocksBackend], object]


@pytest.fixture(scope="module")
def ours(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a pyetcd data directory, restored from a snapshot with current, deleted and leased keys."""
    folder = tmp_path_factory.mktemp("ours")
    data = rows()
    data[Bucket.LEASE] = [((7).to_bytes(8, "big"), leasepb.Lease(ID=7, TTL=60).SerializeToString())]
    made = BboltImage(data, data.__getitem__)
    list(made.measure())
    (folder / "db").write_bytes(b"".join(made.pages()))
    assert restore(folder / "db", folder / "data", "--skip-hash-check") == 0
    return folder / "data"


@pytest.fixture
def data_dir(ours: Path, tmp_path: Path) -> Path:
    shutil.copytree(ours, tmp_path / "data")
    return tmp_path / "data"


def problems(data_dir: Path, capsys: pytest.CaptureFixture[str]) -> str:
    """Run a check that must fail, and return its problems, each prefixed with the name of its part."""
    assert main([str(data_dir), "--json"]) == INCONSISTENT
    report = json.loads(capsys.readouterr().out)
    assert not report["consistent"]
    return "\n".join(f"{part['name']}: {text}" for part in report["parts"] for text in part["problems"])


def test_intact_directory_is_reported_as_consistent(data_dir: Path, capsys: pytest.CaptureFixture[str]) -> None:
    before = fingerprint(data_dir / "member" / "wal")
    assert main([str(data_dir)]) == CONSISTENT
    reported = capsys.readouterr().out
    assert reported.endswith("\nconsistent\n") and "FAILED" not in reported
    assert "revisions       4 rows, 2 live keys, revision 5" in reported and "1 leases, 1 attached keys" in reported
    assert fingerprint(data_dir / "member" / "wal") == before


STEPS = (
    ("user add root:secret", "user grant-role root root", "auth enable"),
    ("put a b", "role add r", "role grant-permission r readwrite a", "user add u:p", "user grant-role u r"),
    ("role delete r", "lease grant 100", "user delete u"),
    ("auth disable", "user delete root"),
)


@pytest.mark.all
@pytest.mark.parametrize("program", ["etcd", "pyetcd"])
def test_data_directory_passes_the_consistency_check_after_each_auth_change(
    program: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The steps never create the ``root`` role, because a user can be granted that role without it."""
    require_tool("etcdctl")
    command = command_under_test() if program == "pyetcd" else (str(require_tool("etcd")),)
    server = Server(command, tmp_path, FLAGS)
    user: tuple[str, ...] = ()
    for steps in STEPS:
        server.start()
        for step in steps:
            done = etcdctl(server.endpoint, *user, *step.split())
            assert done.returncode == 0, done.stderr
            user = ("--user=root:secret",) if step == "auth enable" else () if step == "auth disable" else user
        server.stop()
        assert main([str(server.data_dir)]) == CONSISTENT, capsys.readouterr().out
    server.start()
    server.kill()  # The applied entries are now only in the WAL.
    assert main([str(server.data_dir)]) == CONSISTENT


def test_data_directory_is_consistent_if_the_member_was_killed_before_its_first_database_flush(
    tmp_path: Path,
) -> None:
    server = Server(command_under_test(), tmp_path)
    server.start()
    server.kill()
    assert main([str(server.data_dir)]) == CONSISTENT


def everything_of(folder: Path) -> list[tuple[str, int, int, bytes]]:
    """Return the name, mode, modification time and contents of a directory and of everything in it."""
    return [
        (str(path), path.stat().st_mode, path.stat().st_mtime_ns, path.read_bytes() if path.is_file() else b"")
        for path in sorted((folder, *folder.rglob("*")))
    ]


@pytest.mark.all
@pytest.mark.parametrize("locked_before", [True, False])
def test_check_does_not_modify_the_data_directory(data_dir: Path, locked_before: bool) -> None:
    lock = data_dir / "member/lock"
    lock.touch() if locked_before else lock.unlink(missing_ok=True)
    before = everything_of(data_dir)
    assert main([str(data_dir)]) == CONSISTENT
    assert everything_of(data_dir) == before


def test_check_succeeds_on_a_read_only_mount(data_dir: Path) -> None:
    script = (
        'mount --bind "$1" "$1" && mount -o remount,ro,bind "$1" || exit 77; '
        '! touch "$1/x" && "$2" -m pyetcd.cli.main check "$1"'
    )
    try:
        command = ["unshare", "--mount", "sh", "-c", script, "sh", str(data_dir), sys.executable]
        done = subprocess.run(command, capture_output=True, text=True)
    except FileNotFoundError:
        pytest.skip("the unshare command is not installed")
    if done.returncode == 77 or "unshare failed" in done.stderr:
        pytest.skip(f"this environment does not allow mounts: {done.stderr}")
    assert done.returncode == CONSISTENT, done.stdout + done.stderr


def test_check_refuses_a_directory_that_is_missing_or_in_use_by_a_server(
    tmp_path: Path, data_dir: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main([str(tmp_path)]) == main([str(tmp_path / "none")]) == main([]) == NOT_CHECKED
    assert "is not a data directory" in capsys.readouterr().err
    running = DataDirectory(str(data_dir))
    assert main([str(data_dir)]) == NOT_CHECKED
    running.close()
    assert "is in use by another server" in capsys.readouterr().err


EDITS: dict[str, tuple[Edit, str]] = {
    "invalid revision key": (lambda b: b.put(Bucket.KEY, b"x" * 17, b""), "is not a valid revision"),
    "record with a different revision": (
        lambda b: b.put(Bucket.KEY, main_key(5), encode_kv(b"c", 4, 4, 1, b"")),
        "revision 5.0, key 'c': the record has an empty key or a wrong mod revision (found 4, expected 5)",
    ),
    "skipped version": (
        lambda b: b.put(Bucket.KEY, main_key(6), encode_kv(b"b", 3, 6, 3, b"")),
        "version 3 (create revision 3) cannot follow version 1 (create revision 3)",
    ),
    "tombstone with a value": (
        lambda b: b.put(Bucket.KEY, to_key(pack(4, 0, True)), encode_kv(b"a", 2, 2, 1, b"")),
        "revision 4.0(t): invalid tombstone: expected a key and no other fields",
    ),
    "tombstone of a missing key": (
        lambda b: b.put(Bucket.KEY, to_key(pack(6, 0, True)), encode_tombstone(b"a")),
        "revisions: ",
    ),
    "truncated record": (lambda b: b.put(Bucket.KEY, main_key(5), b"\x0a"), "revision 5.0: cannot decode the record"),
    "missing lease": (
        lambda b: b.delete(Bucket.LEASE, (7).to_bytes(8, "big")),
        "leases: key 'c' is attached to lease 7, which does not exist",
    ),
    "lease stored under a different ID": (
        lambda b: b.put(Bucket.LEASE, (8).to_bytes(8, "big"), leasepb.Lease(ID=7, TTL=60).SerializeToString()),
        "leases: lease 0000000000000008: the record has a wrong ID or an invalid TTL (ID 7,",
    ),
    "missing role": (
        lambda b: b.put(Bucket.AUTH_USERS, b"bob", authpb.User(name=b"bob", roles=["gone"]).SerializeToString()),
        "auth: user 'bob' has the role 'gone', which does not exist",
    ),
    "authentication enabled without a root user": (
        lambda b: b.put(Bucket.AUTH, b"authEnabled", b"\x01"),
        "auth: authentication is enabled",
    ),
    "unreadable alarm": (lambda b: b.put(Bucket.ALARM, b"\xff", b""), "alarms: alarm ff: cannot decode the record"),
    "wrong member ID": (
        lambda b: b.put(Bucket.MEMBERS, b"1", b'{"id":2}'),
        "members: member '1': the record belongs to",
    ),
    "removed member still listed": (
        lambda b: b.put(Bucket.MEMBERS_REMOVED, b.scan(Bucket.MEMBERS, b"", None)[0][0], b"removed"),
        "is listed both as a current member and as a removed member",
    ),
    "database ahead of the WAL": (
        lambda b: b.put(Bucket.META, b"consistent_index", (99).to_bytes(8, "big")),
        "position: the database is at entry 99, but the WAL ends at entry 1",
    ),
}


@pytest.mark.all
@pytest.mark.parametrize("edit", EDITS)
def test_each_database_inconsistency_is_reported(data_dir: Path, capsys: pytest.CaptureFixture[str], edit: str) -> None:
    backend = RocksBackend(str(data_dir / "member/snap/rocks"))
    change, argv = EDITS[edit]
    change(backend)
    backend.close()
    assert argv in problems(data_dir, capsys)


def test_check_command_prints_the_line_of_code_if_a_failed_assertion_has_no_message(
    data_dir: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    def broken(store: Store) -> None:
        raise AssertionError

    monkeypatch.setattr(Store, "check", broken)
    assert "(internal check broken failed): raise AssertionError" in problems(data_dir, capsys)


def test_corrupt_files_are_reported_by_path(data_dir: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Corrupt one byte each in the WAL, a snapshot file and a RocksDB table."""
    (segment,) = (data_dir / "member/wal").glob("*.wal")
    (snap,) = (data_dir / "member/snap").glob("*.snap")
    tables = sorted((data_dir / "member/snap/rocks").glob("*.sst"))
    for path, at in ((segment, 60), (snap, 12), (tables[-1], 30)):
        data = bytearray(path.read_bytes())
        data[at] ^= 0x20
        path.write_bytes(data)
    reported = problems(data_dir, capsys)
    assert f"log: {segment}: " in reported and f"snapshot files: {snap}: " in reported and str(tables[-1]) in reported


@pytest.fixture(scope="module")
def official(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the data directory of an upstream etcd server that was killed while it was running."""
    server = Server((str(require_tool("etcd")),), tmp_path_factory.mktemp("official"), FLAGS)
    server.start()
    try:
        fill(server, 2000, alarm=True)
    finally:
        server.kill()
    return trim_preallocated_space(server.data_dir)


def test_etcd_directory_is_consistent_before_and_after_import(
    official: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    shutil.copytree(official, tmp_path / "data")
    before = fingerprint(tmp_path / "data")
    assert main([str(tmp_path / "data"), "--json"]) == CONSISTENT
    report = json.loads(capsys.readouterr().out)
    assert report["kind"] == "official etcd" and fingerprint(tmp_path / "data") == before
    assert [part["notes"] for part in report["parts"] if part["name"] == "alarms"] == [
        ["alarm NOSPACE of member 4d is active"]
    ]
    server = Server(command_under_test(), tmp_path, FLAGS)
    server.start()
    assert main([str(tmp_path / "data")]) == NOT_CHECKED
    server.kill()
    capsys.readouterr()
    for more, kind in (((), "pyetcd"), (("--original",), "official etcd")):
        assert main([str(tmp_path / "data"), *more]) == CONSISTENT
        assert capsys.readouterr().out.startswith(f"{tmp_path / 'data'}: {kind}\n")


@pytest.mark.parametrize(("name", "words"), [("snap/db", "state: "), ("wal", "log: ")])
def test_corrupt_etcd_files_are_reported_by_path(
    official: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str], name: str, words: str
) -> None:
    shutil.copytree(official, tmp_path / "data")
    path = tmp_path / "data/member" / name
    path = path if path.is_file() else next(path.glob("*.wal"))
    data = bytearray(path.read_bytes())
    for at in range(3 * 4096 if path.name == "db" else 400, 20 * 4096, 4096):
        data[at : at + 8] = b"\xee" * 8
    path.write_bytes(data)
    reported = problems(tmp_path / "data", capsys)
    assert words in reported and str(path) in reported


def test_missing_wal_entries_are_not_an_error_if_a_snapshot_covers_them(tmp_path: Path) -> None:
    """The WAL belongs to a follower that fell behind and received a snapshot at entry 10."""
    files, wal = FileOps(), str(tmp_path / "wal")
    create_wal(wal, b"", files)
    log = OfflineWal(read_wal(wal), files)
    log.append([Entry(1, index) for index in (1, 2, 3)], HardState(1, 1, 3))
    log.record_snapshot(SnapshotRecord(10, 1), str(tmp_path))
    log.append([Entry(1, index) for index in (11, 12)], HardState(1, 1, 12))
    log.close()
    part = Part("log")
    contents = check_wal(wal, part, applied=11)
    assert part.passed and contents is not None and [entry.index for entry in contents.entries] == [12]
    assert part.notes == [
        "the WAL has a gap before entry 12, which is normal after the member received a snapshot from the leader"
    ]
    behind = Part("log")
    assert check_wal(wal, behind) is None and not behind.passed


def test_unusable_temporary_directory_gives_no_verdict(data_dir, capsys, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(data_dir / "missing"))
    assert main([str(data_dir)]) == NOT_CHECKED
    output = capsys.readouterr()
    assert "could not check" in output.err and not output.out


def test_wal_dir_that_does_not_exist_gives_no_verdict(data_dir, capsys):
    assert main([str(data_dir), "--wal-dir", str(data_dir / "mistyped")]) == NOT_CHECKED
    output = capsys.readouterr()
    assert "--wal-dir" in output.err and not output.out


@pytest.mark.all
@pytest.mark.parametrize("source", ["ours", "official"])
def test_wal_in_another_directory_gives_no_verdict_without_the_right_wal_dir(source, request, tmp_path, capsys):
    data, wal, empty = tmp_path / "data", tmp_path / "wal", tmp_path / "unmounted"
    shutil.copytree(request.getfixturevalue(source), data)
    (data / "member/wal").rename(wal)
    empty.mkdir()
    capsys.readouterr()
    for options in ([], ["--json"], ["--wal-dir", str(empty)]):
        assert main([str(data), *options]) == NOT_CHECKED
        output = capsys.readouterr()
        assert "could not check" in output.err and "--wal-dir" in output.err and not output.out
    assert main([str(data), "--wal-dir", str(wal)]) == CONSISTENT


def test_wal_directory_that_has_lost_its_segments_is_not_consistent(data_dir, capsys):
    (segment,) = (data_dir / "member/wal").glob("*.wal")
    segment.unlink()
    assert "no WAL segment found" in problems(data_dir, capsys)


def test_corrupt_snapshot_file_is_reported_even_if_the_wal_is_not_found(data_dir, capsys):
    shutil.rmtree(data_dir / "member/wal")
    (snap,) = (data_dir / "member/snap").glob("*.snap")
    snap.write_bytes(b"corrupt")
    assert f"snapshot files: {snap}: " in problems(data_dir, capsys)
