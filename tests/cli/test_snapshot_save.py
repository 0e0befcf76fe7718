"""``pyetcd snapshot save``: a snapshot of a stopped member has its data, and the data directory stays unchanged."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyetcd.cli.snapshot import FAILED, main
from pyetcd.consensus.raft.conf_change import bootstrap_entries
from pyetcd.consensus.raft.wal_records import Entry, HardState
from pyetcd.pb import metadata_pb2 as metadata
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.server.datadir.offline_wal import OfflineWal
from pyetcd.server.datadir.state_at_revision import key_rows
from pyetcd.state.apply import entry_codec
from pyetcd.state.cluster.membership import MemberInfo
from pyetcd.storage.data_directory import DataDirectory, lock_directory
from pyetcd.storage.file_ops import FileOps
from pyetcd.storage.rocksdb_backend import RocksBackend
from pyetcd.storage.wal import create_wal
from pyetcd.storage.wal_reader import list_segments, read_wal
from tests.clusters.cluster import Cluster
from tests.clusters.raw_requests import OK, call
from tests.servers import LOW_BCRYPT_COST, UPSTREAM_ETCD, Server, command_under_test, etcdctl
from tests.upstream_tools import require_raft_extension, require_tool


def crashed_member(path: Path, voters: int = 1, own_id: int = 1, wal_dir: str = "") -> Path:
    """Write a member whose WAL has puts of a, b and c, and whose recorded commit index covers only a."""
    directory = DataDirectory(str(path), wal_dir)
    RocksBackend(directory.database).close()
    members = [MemberInfo(number, (f"http://192.0.2.{number}:2380",)) for number in range(1, voters + 1)]
    entries = list(bootstrap_entries([(member.id, member.to_json()) for member in members]))
    for index, key in enumerate((b"a", b"b", b"c"), start=voters + 1):
        entries.append(
            Entry(2, index, 0, entry_codec.encode("put", rpc.PutRequest(key=key).SerializeToString(), index, None))
        )
    files = FileOps(durable=False)
    create_wal(directory.wal, metadata.Metadata(NodeID=own_id, ClusterID=7).SerializeToString(), files)
    wal = OfflineWal(read_wal(directory.wal), files)
    wal.append(entries[:-1], HardState(2, 1, 0))
    wal.append(entries[-1:], HardState(2, 1, voters + 1))
    wal.close()
    directory.close()
    return path


def describe_files(path: Path) -> dict[Path, tuple[int, int, int]]:
    found = {each: each.stat() for each in (path, *path.rglob("*"))}
    return {each: (status.st_ino, status.st_size, status.st_mtime_ns) for each, status in found.items()}


def save(data_dir: Path, target: Path, *flags: str) -> int:
    """Run the command, and check that it has not changed the data directory."""
    before = describe_files(data_dir)
    status = main(["save", "--data-dir", str(data_dir), str(target), *flags])
    assert describe_files(data_dir) == before
    return status


def keys_in(snapshot: Path) -> bytes:
    return b"".join(kv.key for _, kv in key_rows(snapshot))


@pytest.mark.all
@pytest.mark.parametrize(
    ("voters", "flags", "keys", "warning"),
    [
        (1, [], b"abc", ""),
        (1, ["--committed-only"], b"abc", ""),
        (3, [], b"abc", "the last 2 WAL entries were committed. All WAL entries were applied to the snapshot"),
        (3, ["--committed-only"], b"a", "the last 2 WAL entries were committed. The snapshot omits"),
    ],
)
def test_snapshot_includes_wal_entries_beyond_the_commit_index_unless_an_option_excludes_them(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], voters: int, flags: list[str], keys: bytes, warning: str
) -> None:
    target = tmp_path / "snapshot.db"
    assert save(crashed_member(tmp_path / "data", voters), target, *flags) == 0
    output = capsys.readouterr()
    assert output.out == f"Snapshot saved at {target} (revision {len(keys) + 1})\n"
    assert warning in output.err and bool(warning) == bool(output.err)
    assert keys_in(target) == keys and target.stat().st_mode & 0o777 == 0o600


def test_torn_last_record_is_skipped_without_repairing_the_wal(tmp_path: Path) -> None:
    data = crashed_member(tmp_path / "data")
    wal = str(data / "member" / "wal")
    os.truncate(list_segments(wal)[-1].path, read_wal(wal).tail_offset - 40)
    assert save(data, tmp_path / "snapshot.db") == 0
    assert keys_in(tmp_path / "snapshot.db") == b"ab"


def test_snapshot_save_requires_the_wal_dir_option_if_the_wal_is_stored_separately(tmp_path: Path) -> None:
    data = crashed_member(tmp_path / "data", wal_dir=str(tmp_path / "wal"))
    assert save(data, tmp_path / "snapshot.db") == FAILED
    assert save(data, tmp_path / "snapshot.db", f"--wal-dir={tmp_path / 'wal'}") == 0
    assert keys_in(tmp_path / "snapshot.db") == b"abc"


@pytest.mark.all
@pytest.mark.parametrize(
    ("problem", "message"),
    [
        ("locked", "To take a snapshot of a running member, use 'etcdctl snapshot save'"),
        ("missing", "is not a directory"),
        ("empty", "no member found in"),
        ("corrupt", "data/member/wal/0000000000000000-0000000000000000.wal: corrupt record"),
        ("foreign WAL", "the WAL belongs to member 9"),
        ("existing target", "File exists"),
        ("target among the member's files", "Choose another path"),
        ("target in a missing directory", "No such file or directory"),
    ],
)
def test_failed_save_prints_one_line_and_changes_no_file(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], request: pytest.FixtureRequest, problem: str, message: str
) -> None:
    data, target = crashed_member(tmp_path / "data", own_id=9 if problem == "foreign WAL" else 1), tmp_path / "out.db"
    if problem == "locked":
        lock = lock_directory(str(data))
        request.addfinalizer(lambda: os.close(lock))
    elif problem in ("missing", "empty"):
        shutil.rmtree(data if problem == "missing" else data / "member")
    elif problem == "corrupt":
        with open(list_segments(str(data / "member" / "wal"))[0].path, "r+b") as file:
            file.seek(file.read(4096).index(b"192.0.2"))
            file.write(b"X")
    elif problem == "existing target":
        target.write_text("an earlier backup")
    elif problem.startswith("target"):
        target = data / "member" / "snap" / "db" if "member" in problem else tmp_path / "missing" / "out.db"
    before = describe_files(tmp_path)
    assert main(["save", "--data-dir", str(data), str(target)]) == FAILED
    (line,) = capsys.readouterr().err.splitlines()
    assert message in line
    assert describe_files(tmp_path) == before


# -- With running servers -------------------------------------------------------------------------------------------


def ask(server: Server, *arguments: str) -> str:
    done = etcdctl(server.endpoint, "--user=root:secret", *arguments)
    assert done.returncode == 0, done.stderr.decode()
    return done.stdout.decode()


def write_every_kind_of_entry(server: Server) -> None:
    """The deletion has enough keys to be applied in time slices."""
    for batch in range(15):
        puts = (rpc.PutRequest(key=b"many/%d/%d" % (batch, number), value=b"value") for number in range(100))
        request = rpc.TxnRequest(success=[rpc.RequestOp(request_put=put) for put in puts])
        assert call(server.endpoint, "KV/Txn", request)[0] == OK
    for command in ("user add root:secret", "user grant-role root root", "auth enable"):
        assert etcdctl(server.endpoint, *command.split()).returncode == 0
    lease = ask(server, "lease", "grant", "3600").split()[1]
    for command in ("del many/1 many/9", f"put leased value --lease={lease}", "compact 10", "put last write"):
        ask(server, *command.split())


def visible_state(server: Server) -> list[object]:
    found = json.loads(ask(server, "get", "", "--prefix", "-w", "json"))
    history = json.loads(ask(server, "get", "", "--prefix", "--rev=10", "--keys-only", "--limit=1", "-w", "json"))
    compacted = etcdctl(server.endpoint, "--user=root:secret", "get", "a", "--rev=9").returncode
    lists = ask(server, "lease", "list"), ask(server, "user", "list"), ask(server, "auth", "status")
    return [found["header"]["revision"], found["kvs"], history["count"], compacted, *lists]


@pytest.fixture
def upstream(tmp_path: Path) -> Iterator[Server]:
    server = Server(UPSTREAM_ETCD, tmp_path / "upstream")
    yield server
    server.close()


def state_after_restore(data_dir: Path, upstream: Server) -> list[object]:
    """Save a stopped member, restore the snapshot with etcdutl, and return what upstream etcd serves."""
    snapshot = upstream.folder.with_name("snapshot.db")
    assert save(data_dir, snapshot) == 0
    identity = [flag for flag in upstream.advertised.flags() if "client" not in flag]
    for command in (["status"], ["restore", f"--data-dir={upstream.data_dir}", *identity]):
        subprocess.run([require_tool("etcdutl"), "snapshot", *command, snapshot], check=True, capture_output=True)
    upstream.start()
    return visible_state(upstream)


@pytest.mark.all
@pytest.mark.parametrize("case", ["stopped", "killed", "killed after a checkpoint", "killed etcd", "imported"])
def test_snapshot_saved_from_a_single_node_data_directory_restores_the_same_state_in_etcd(
    tmp_path: Path, upstream: Server, case: str
) -> None:
    command = UPSTREAM_ETCD if case in ("killed etcd", "imported") else command_under_test()
    flags = [LOW_BCRYPT_COST, *(["--snapshot-count=15"] if "checkpoint" in case else [])]
    with Server(command, tmp_path / "source", flags) as source:
        if case == "imported":
            source.command = command_under_test()
            source.restart()
        write_every_kind_of_entry(source)
        expected = visible_state(source)
        assert main(["save", "--data-dir", str(source.data_dir), str(tmp_path / "running.db")]) == FAILED
        if case == "stopped":
            source.stop()
    assert state_after_restore(source.data_dir, upstream) == expected


@pytest.mark.all
def test_snapshot_from_the_data_directory_of_a_killed_leader_contains_the_last_write(
    tmp_path: Path, upstream: Server
) -> None:
    """The write was acknowledged just before the crash. Upstream etcd serves the restored snapshot."""
    require_raft_extension()
    with Cluster("ppp", tmp_path) as cluster:
        leader = cluster.members[cluster.leader()]
        write_every_kind_of_entry(leader)
        expected = visible_state(leader)
        ask(leader, "put", "acknowledged", "just before the crash")
    revision, _, *rest = state_after_restore(leader.data_dir, upstream)
    assert (revision, rest) == (expected[0] + 1, expected[2:])
    assert ask(upstream, "get", "acknowledged") == "acknowledged\njust before the crash\n"
