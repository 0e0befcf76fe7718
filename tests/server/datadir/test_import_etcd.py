"""pyetcd starts on an etcd data directory, serves the same data, and does not modify etcd's files."""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import time
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from pyetcd.launch.etcd_cluster import start_members
from pyetcd.operations.logs.logger import Logger
from pyetcd.server.datadir.etcd_directory import UnusableDirectory
from pyetcd.server.datadir.import_etcd import open_directory
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.storage.bbolt.reader import CorruptBboltFile
from pyetcd.storage.file_ops import FileOps
from pyetcd.storage.rocksdb_backend import RocksBackend
from pyetcd.storage.wal_reader import CorruptWal, WalContents, read_wal
from tests.server.history import FLAGS, Client, copy, fill, fingerprint, read_everything, trim_preallocated_space
from tests.servers import ADVERTISED_PEER, UPSTREAM_ETCD, NotReady, Server, command_under_test
from tests.upstream_tools import require_tool

IDENTITY = (
    "--name=default",
    f"--initial-cluster=default={ADVERTISED_PEER}",
    f"--initial-advertise-peer-urls={ADVERTISED_PEER}",
)


@pytest.fixture
def stopped() -> Iterator[list[Server]]:
    """Yield a list of servers that are stopped at the end of the test."""
    servers: list[Server] = []
    yield servers
    for server in servers:
        server.stop()


def official(release: str) -> tuple[str, ...]:
    require_tool("etcdctl")
    return (str(require_tool(release)),)


def ours_on(data_dir: Path, folder: Path, *flags: str) -> Server:
    server = Server(command_under_test(), folder, flags)
    server.data_dir = data_dir
    return server


@pytest.mark.parametrize(
    "release", ["etcd", *(pytest.param(earlier, marks=pytest.mark.all) for earlier in ("etcd-3.6", "etcd-3.5"))]
)
def test_imported_directory_serves_the_same_data_as_etcd(release: str, tmp_path: Path, stopped: list[Server]) -> None:
    """etcd is killed so that its WAL is ahead of its database.

    pyetcd then imports the directory, accepts writes and restarts. Finally, etcd 3.7.1 restores a snapshot from pyetcd.
    """
    old = Server(official(release), tmp_path / "old", FLAGS)
    stopped.append(old)
    old.start()
    fill(old, 3000, alarm=release != "etcd-3.5")
    with Client(old, "root") as call:
        call("Auth/UserAdd", "AuthUserAddRequest", name="late", password="late")
    expected = read_everything(old)
    old.kill()
    before = fingerprint(old.data_dir)
    new = ours_on(old.data_dir, tmp_path / "new", *FLAGS)
    stopped.append(new)
    new.start()
    assert read_everything(new) == expected
    with Client(new, "root") as call:
        call("Maintenance/Alarm", "AlarmRequest", action=2, memberID=77, alarm=1)
        call.put("more", "written by us")
        call("Auth/UserDelete", "AuthUserDeleteRequest", name="late")
    expected = read_everything(new)
    new.kill()
    new.start()
    assert read_everything(new) == expected
    assert back_to_official(new, tmp_path, stopped) == expected
    new.stop()
    assert originals(old.data_dir) == before


def originals(directory):
    """Return the fingerprints of etcd's files by the paths that they had before the import."""
    return {
        name.replace("before-pyetcd/", ""): file
        for name, file in fingerprint(directory).items()
        if not name.startswith("pyetcd/") and not name.endswith("/README")
    }


def back_to_official(ours: Server, folder: Path, stopped: list[Server]) -> dict[str, object]:
    """Restore a pyetcd snapshot on etcd 3.7.1, and return etcd's responses."""
    saved = folder / "saved.db"
    with Client(ours, "root") as call:
        call.save(saved)
    server = Server((str(require_tool("etcd")),), folder / "back", FLAGS)
    stopped.append(server)
    done = subprocess.run(
        [str(require_tool("etcdutl")), "snapshot", "restore", str(saved), f"--data-dir={server.data_dir}", *IDENTITY],
        capture_output=True,
        text=True,
    )
    assert done.returncode == 0, done.stderr
    server.start()
    return read_everything(server)


# -- a small data directory that is created once --------------------------------------------------------------------


@pytest.fixture(scope="module")
def small(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the data directory of an etcd 3.7.1 server that was killed while its WAL was ahead of its database."""
    server = Server(official("etcd"), tmp_path_factory.mktemp("small"))
    server.start()
    try:
        put(server, "1")
        put(server, "2")
    finally:
        server.kill()
    return trim_preallocated_space(server.data_dir)


@pytest.fixture
def data_dir(small: Path, tmp_path: Path) -> Path:
    copy(small, tmp_path / "data")
    return tmp_path / "data"


def refused(server: Server) -> str:
    with pytest.raises(NotReady) as error:
        server.start()
    return str(error.value)


def put(server: Server, value: str) -> None:
    with Client(server) as call:
        call.put("a", value)


def value_of(server: Server) -> str:
    with Client(server) as call:
        return call.get("a")


def test_import_is_rejected_while_etcd_uses_the_directory(
    data_dir: Path, tmp_path: Path, stopped: list[Server]
) -> None:
    running = ours_on(data_dir, tmp_path / "running")
    running.command = UPSTREAM_ETCD
    stopped.append(running)
    running.start()
    assert "is in use by a running etcd server. Stop that server first" in refused(ours_on(data_dir, tmp_path / "new"))
    assert value_of(running) == "2"


def test_after_an_import_etcd_does_not_start_and_its_database_cannot_be_copied(data_dir, tmp_path):
    old = ours_on(data_dir, tmp_path / "old")
    old.command = UPSTREAM_ETCD
    for value in ("2", "ours"):
        with ours_on(data_dir, tmp_path / "new") as new:
            assert value_of(new) == value
            put(new, "ours")
        assert "is a directory" in refused(old)
        with pytest.raises(IsADirectoryError):
            shutil.copy(data_dir / "member/snap/db", tmp_path / "nightly.db")
        shutil.rmtree(data_dir / "member")  # The next start must block etcd again.


def test_startup_fails_if_a_restored_member_is_moved_beside_the_import(small, data_dir, tmp_path):
    with ours_on(data_dir, tmp_path / "new") as new:
        put(new, "ours")
    (data_dir / "member").rename(tmp_path / "put-away")
    copy(small / "member", data_dir / "member")
    assert "has changed since it was imported into" in refused(new)
    shutil.rmtree(data_dir / "pyetcd")
    with new:
        assert value_of(new) == "2"


def test_import_supports_a_separate_wal_directory(data_dir: Path, tmp_path: Path, stopped: list[Server]) -> None:
    log = tmp_path / "fast" / "log"
    log.parent.mkdir()
    (data_dir / "member" / "wal").rename(log)
    assert "If etcd used --wal-dir, pass the same flag" in refused(ours_on(data_dir, tmp_path / "without"))
    before = fingerprint(data_dir / "member") | fingerprint(log)
    new = ours_on(data_dir, tmp_path / "new", f"--wal-dir={log}")
    stopped.append(new)
    for value in ("2", "3"):
        new.start()
        assert value_of(new) == value
        put(new, "3")
        new.stop()
    ours = [name for name in fingerprint(log) if name.startswith("pyetcd/")]
    assert ours and not (data_dir / "pyetcd" / "wal").exists()
    assert originals(data_dir / "member") | originals(log) == before


@pytest.mark.usefixtures("process_exit")
def test_import_removes_only_files_left_by_its_own_interrupted_attempt(data_dir: Path, tmp_path: Path) -> None:
    """If two data directories share a --wal-dir, the other WAL is kept. Existing files in DATA/pyetcd are also kept."""
    log = tmp_path / "log"
    (data_dir / "member" / "wal").rename(log)
    for place in (log / "pyetcd", data_dir / "pyetcd"):
        place.mkdir()
        (place / "file").write_text("another's")
        with pytest.raises(UnusableDirectory, match=f"{place}, because that directory is not empty"):
            open_directory(str(data_dir), str(log), Logger())
        assert (place / "file").read_text() == "another's"
        shutil.rmtree(place)
    with pytest.MonkeyPatch.context() as patch, pytest.raises(OSError, match="killed"):
        patch.setattr(shutil, "rmtree", lambda *_, **__: None)  # a killed process does not clean up
        patch.setattr(FileOps, "rename", killed_in_the_end(data_dir))
        open_directory(str(data_dir), str(log), Logger())
    assert (log / "pyetcd").is_dir() and (data_dir / "pyetcd.partial").is_dir()
    open_directory(str(data_dir), str(log), Logger()).close()
    assert (data_dir / "pyetcd").is_dir() and not (data_dir / "pyetcd.partial").exists()


def killed_in_the_end(data_dir: Path) -> Callable[[FileOps, str, str], None]:
    def rename(_: FileOps, source: str, target: str) -> None:
        if os.path.realpath(target) == str(data_dir / "pyetcd"):
            raise OSError("killed")
        os.rename(source, target)

    return rename


@pytest.mark.parametrize(
    ("name", "at", "words"),
    [
        ("snap/db", 2 * 4096, "page "),
        ("snap/db", 20, "meta page"),
        ("wal/0000000000000000-0000000000000000.wal", 300, ""),
    ],
)
@pytest.mark.usefixtures("process_exit")
def test_import_of_a_corrupt_file_fails_with_an_error_that_includes_the_file_name(
    data_dir: Path, tmp_path: Path, name: str, at: int, words: str
) -> None:
    """Bytes are overwritten in a database page, in a WAL record, or in both meta pages."""
    path = data_dir / "member" / name
    damaged = bytearray(path.read_bytes())
    for start in (at, at + 4096) if at == 20 else (at,):
        damaged[start : start + 16] = b"\xee" * 16
    for page in range(2, len(damaged) // 4096 if name == "snap/db" and at > 4096 else 0):
        damaged[page * 4096 : page * 4096 + 16] = b"\xee" * 16
    path.write_bytes(damaged)
    with pytest.raises((CorruptBboltFile, CorruptWal)) as error:
        imported(data_dir)
    assert str(path) in str(error.value) and words in str(error.value)
    assert path.read_bytes() == damaged and not (data_dir / "pyetcd").exists()
    assert not (data_dir / "pyetcd.partial").exists()


def imported(data_dir: Path) -> WalContents:
    """Import the directory, and return the contents of the WAL with which pyetcd would start."""
    directory = open_directory(str(data_dir), "", Logger())
    try:
        backend = RocksBackend(directory.database, read_only=True)
        applied = int.from_bytes(backend.get(Bucket.META, b"consistent_index") or b"", "big")
        backend.abandon()
        return read_wal(directory.wal, applied)
    finally:
        directory.close()


def test_import_ignores_a_torn_wal_tail_without_modifying_the_wal(data_dir: Path) -> None:
    (segment,) = (data_dir / "member" / "wal").glob("*.wal")
    whole = read_wal(str(segment.parent))
    data = segment.read_bytes()
    torn = data[: whole.tail_offset] + (200).to_bytes(8, "little") + b"\x08\x02\x10"
    segment.write_bytes(torn + bytes(1000))
    before = segment.read_bytes()
    log = imported(data_dir)
    assert (log.last_index, log.hard_state[:2]) == (whole.last_index, whole.hard_state[:2])
    assert (segment.parent / "before-pyetcd" / segment.name).read_bytes() == before


@pytest.mark.all
def test_next_startup_imports_all_etcd_data_if_the_previous_import_was_killed(
    tmp_path: Path, stopped: list[Server]
) -> None:
    old = Server(official("etcd"), tmp_path / "old", FLAGS)
    stopped.append(old)
    old.start()
    fill(old, 10_000)
    expected = read_everything(old)
    old.stop()
    before = fingerprint(old.data_dir)
    copy(old.data_dir, tmp_path / "original")
    new = ours_on(old.data_dir, tmp_path / "new", *FLAGS)
    stopped.append(new)
    killed = 0
    for delay in (0.0, 0.15):
        killed += kill_when(new, old.data_dir / "pyetcd.partial", delay)
    while not killed:  # retry if the import finished before the process was killed
        shutil.rmtree(old.data_dir)
        copy(tmp_path / "original", old.data_dir)
        killed += kill_when(new, old.data_dir / "pyetcd.partial", 0.0)
    new.start()
    assert read_everything(new) == expected
    new.stop()
    assert originals(old.data_dir) == before


def kill_when(server: Server, appears: Path, delay: float) -> bool:
    """Start the server, and send SIGKILL shortly after a file appears. Return whether the server was still starting."""
    shutil.rmtree(appears, ignore_errors=True)
    server.folder.mkdir(exist_ok=True)
    with server.log.open("ab") as log:
        process = subprocess.Popen(server.arguments(), stdout=log, stderr=log)
    while not appears.exists() and process.poll() is None and not (appears.parent / "pyetcd").exists():
        time.sleep(0.002)
    time.sleep(delay)
    in_time = not (appears.parent / "pyetcd").exists()
    os.kill(process.pid, signal.SIGKILL)
    process.wait()
    return in_time


# -- members of a multi-node cluster ---------------------------------------------------------------------------------


@pytest.mark.all
def test_force_new_cluster_flag_gives_the_same_result_as_in_etcd(tmp_path: Path, stopped: list[Server]) -> None:
    require_tool("etcd")
    three = [Server(UPSTREAM_ETCD, tmp_path / name) for name in ("m0", "m1", "m2")]
    urls = [f"http://127.0.0.1:{server.peer_port}" for server in three]
    cluster = ",".join(f"m{n}={url}" for n, url in enumerate(urls))
    for n, server in enumerate(three):
        mine = (f"--name=m{n}", f"--initial-advertise-peer-urls={urls[n]}", f"--initial-cluster={cluster}")
        server.flags = mine
    stopped += three
    start_members(three)
    while not all(map(has_version, three)):  # the version is set by a Raft entry after the members have connected
        time.sleep(0.05)
    for number in range(20):
        put(three[number % 3], str(number))
    for server in three:
        server.kill()
    theirs, ours = three[0], ours_on(tmp_path / "ours", tmp_path / "new", *three[0].flags)
    copy(theirs.data_dir, ours.data_dir)
    stopped.append(ours)
    told = []
    for server in (theirs, ours):
        server.flags += ("--force-new-cluster",)
        server.start()
        found = value_of(server)  # this member may not have committed the last of the twenty writes
        put(server, "alone")
        with Client(server) as call:
            members = call("Cluster/MemberList", "MemberListRequest")
            hashed = call("Maintenance/HashKV", "HashKVRequest")
            status = call("Maintenance/Status", "StatusRequest")
        told.append((found, members.header, str(members.members), hashed.hash, status.raftIndex))
        server.stop()
    assert told[0] == told[1]
    ours.flags = ours.flags[:-1]
    ours.start()
    assert value_of(ours) == "alone"


def has_version(server: Server) -> bool:
    with urllib.request.urlopen(f"http://{server.endpoint}/version", timeout=60) as answer:
        return bool(json.load(answer)["etcdcluster"].startswith("3.7."))


def test_force_new_cluster_removes_the_learner_and_keeps_the_data(tmp_path: Path, stopped: list[Server]) -> None:
    server = Server(command_under_test(), tmp_path)
    stopped.append(server)
    server.start()
    put(server, "kept")
    with Client(server) as call:
        call("Cluster/MemberAdd", "MemberAddRequest", peerURLs=["http://127.0.0.1:1"], isLearner=True)
    server.kill()
    server.flags = ("--force-new-cluster",)
    server.start()
    assert value_of(server) == "kept"
    with Client(server) as call:
        (member,) = call("Cluster/MemberList", "MemberListRequest").members
    assert member.name == "default"
