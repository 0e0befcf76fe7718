"""After kill -9 under load or a corrupt WAL, every acknowledged write exists and no transaction is partly applied.

Each transaction writes the same counter to two keys, so a torn transaction would leave two different values. The
writers record each acknowledged revision, and the test reads it again after the restart.
"""

from __future__ import annotations

import random
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest

from pyetcd.pb import rpc_pb2 as rpc
from tests.clusters.cluster import eventually
from tests.clusters.raw_requests import KeyValueClient
from tests.servers import NotReady, Server, command_under_test

ROUNDS = 6
WRITERS = 4
MEMBER_ID = 0xB71F75320DC06A6C  # the ID for http://127.0.0.1:2380 and the default cluster token


class Client(KeyValueClient):
    """A client for unary requests that uses no etcd library."""

    def put_pair(self, name: str, number: int) -> int:
        value = b"%d" % number
        puts = [rpc.RequestOp(request_put=rpc.PutRequest(key=f"{name}/{half}".encode(), value=value)) for half in "ab"]
        return int(self.call("KV/Txn", rpc.TxnRequest(success=puts), rpc.TxnResponse).header.revision)

    def all(self, revision: int = 0) -> dict[bytes, bytes]:
        return {kv.key: kv.value for kv in self.get_all(revision).kvs}


class Writer(threading.Thread):
    """Writes until the server is killed. ``acknowledged`` lists the (number, revision) of each acknowledged write."""

    def __init__(self, endpoint: str, name: str, start: int) -> None:
        super().__init__(daemon=True)
        self.client = Client(endpoint)
        self.label = name
        self.next = start
        self.acknowledged: list[tuple[int, int]] = []

    def run(self) -> None:
        while True:
            try:
                revision = self.client.put_pair(self.label, self.next)
            except grpc.RpcError:
                self.client.close()
                return
            self.acknowledged.append((self.next, revision))
            self.next += 1


def history(endpoint: str, last: int) -> dict[int, list[tuple[bytes, bytes]]]:
    """Watch the events from revision 2 to ``last``, and return them by revision."""
    requests: list[bytes] = [
        rpc.WatchRequest(
            create_request=rpc.WatchCreateRequest(key=b"\0", range_end=b"\0", start_revision=2)
        ).SerializeToString()
    ]
    done = threading.Event()

    def feed() -> Iterator[bytes]:
        yield from requests
        done.wait()

    events: dict[int, list[tuple[bytes, bytes]]] = {}
    with grpc.insecure_channel(endpoint) as channel:
        try:
            for body in channel.stream_stream("/etcdserverpb.Watch/Watch")(feed(), timeout=300):
                for event in rpc.WatchResponse.FromString(body).events:
                    events.setdefault(event.kv.mod_revision, []).append((event.kv.key, event.kv.value))
                if events and max(events) >= last:
                    break
        finally:
            done.set()
    return events


def test_nothing_acknowledged_is_lost_when_the_server_is_killed(tmp_path: Path) -> None:
    chance = random.Random(20260101)
    server = Server(command_under_test(), tmp_path, ("--snapshot-count=1000",))
    acknowledged: dict[str, list[tuple[int, int]]] = {f"w{n}": [] for n in range(WRITERS)}
    for _ in range(ROUNDS):
        server.start()
        writers = [
            Writer(server.endpoint, name, acknowledged[name][-1][0] + 1 if acknowledged[name] else 0)
            for name in acknowledged
        ]
        for writer in writers:
            writer.start()
        count = chance.randint(20, 300)
        while any(len(writer.acknowledged) < count and writer.is_alive() for writer in writers):
            time.sleep(0.01)
        server.kill()
        for writer in writers:
            writer.join()
            # The in-flight write may or may not have been applied, so its number is not used again.
            acknowledged[writer.label] += [*writer.acknowledged]
            writer.next += 1
        server.start()
        check(server.endpoint, acknowledged)
        server.stop()


def check(endpoint: str, acknowledged: dict[str, list[tuple[int, int]]]) -> None:
    client = Client(endpoint)
    now = client.all()
    last = max(pairs[-1][1] for pairs in acknowledged.values() if pairs)
    events = history(endpoint, last)
    for name, pairs in acknowledged.items():
        keys = [f"{name}/a".encode(), f"{name}/b".encode()]
        assert now.get(keys[0]) == now.get(keys[1]), "a transaction was partly applied"
        assert not pairs or int(now[keys[0]]) >= pairs[-1][0], "an acknowledged write was lost"
        for number, revision in pairs:
            expected = [(key, b"%d" % number) for key in keys]
            assert events[revision] == expected, f"revision {revision} differs from the acknowledged write"
    assert sorted(events) == list(range(2, max(events) + 1)), "a revision is missing from history"
    client.close()


@pytest.fixture
def written(tmp_path: Path) -> Server:
    """Return a killed server whose WAL has 200 entries that are not yet in the database."""
    server = Server(command_under_test(), tmp_path)
    server.start()
    client = Client(server.endpoint)
    for number in range(200):
        client.put_pair("k", number)
    client.close()
    server.kill()
    return server


def segment(server: Server) -> Path:
    return sorted((server.data_dir / "member" / "wal").glob("*.wal"))[-1]


def end_of_records(data: bytes) -> int:
    return len(data.rstrip(b"\0"))


@pytest.mark.all
def test_torn_wal_tail_is_repaired(written: Server) -> None:
    path = segment(written)
    data = path.read_bytes()
    end = end_of_records(data)
    path.write_bytes(data[: end - 7] + bytes(len(data) - end + 7))
    written.start()
    client = Client(written.endpoint)
    assert client.all()[b"k/a"] == b"198"  # the torn entry was removed, like an unsynced write after a power loss
    client.close()
    written.stop()


def test_startup_error_for_a_corrupt_wal_record_gives_the_offset_and_suggests_a_restore(written: Server) -> None:
    path = segment(written)
    data = bytearray(path.read_bytes())
    data[data.index(b"k/b", end_of_records(bytes(data)) // 2)] ^= 0x55  # avoids padding, which no checksum covers
    path.write_bytes(data)
    with pytest.raises(NotReady, match=r"\.wal: corrupt record at offset \d+.* restore a snapshot or a backup"):
        written.start()


def test_second_server_on_same_data_directory_exits_with_error(tmp_path: Path) -> None:
    first = Server(command_under_test(), tmp_path)
    first.start()
    second = Server(command_under_test(), tmp_path)
    with pytest.raises(NotReady, match=f"in use by process {first.pid}"):
        second.start()
    assert Client(first.endpoint).put_pair("still", 1) == 2
    first.stop()


@pytest.mark.all
def test_second_server_does_not_modify_a_wal_directory_that_is_in_use(tmp_path: Path) -> None:
    """The servers share only --wal-dir. The newest record looks torn, as it does while it is being written."""
    log = f"--wal-dir={tmp_path / 'wal'}"
    first = Server(command_under_test(), tmp_path / "1", (log,))
    first.start()
    client = Client(first.endpoint)
    client.put_pair("k", 1)
    [path] = (tmp_path / "wal").glob("*.wal")
    data = path.read_bytes()
    end = end_of_records(data)
    with path.open("r+b") as file:
        file.seek(end - 7)
        file.write(bytes(7))
    with pytest.raises(NotReady, match=r"\.wal is locked by another process"):
        Server(command_under_test(), tmp_path / "2", (log,)).start()
    with path.open("r+b") as file:
        file.seek(end - 7)
        file.write(data[end - 7 : end])
    assert [name.name for name in (tmp_path / "wal").iterdir()] == [path.name] and path.read_bytes() == data
    assert client.put_pair("k", 2) == 3
    client.close()
    first.kill()
    first.start()
    assert Client(first.endpoint).all()[b"k/a"] == b"2"
    first.stop()


def test_clean_restart_advances_the_raft_term_by_one_and_the_raft_index_by_two(tmp_path: Path) -> None:
    server = Server(command_under_test(), tmp_path)
    for term in (2, 3, 4):
        server.start()
        client = Client(server.endpoint)
        status = client.call("Maintenance/Status", rpc.StatusRequest(), rpc.StatusResponse)
        assert (status.raftTerm, status.raftIndex) == (term, 4 + 2 * (term - 2))
        client.close()
        assert server.stop() == -15


@pytest.mark.all
def test_interrupted_first_start_succeeds_on_retry(tmp_path: Path) -> None:
    """The server is killed when each part of its directory appears. The next start has the same identity."""
    for number, part in enumerate(("member", "member/snap", "member/snap/rocks", "member/wal*", "member/wal/*.wal")):
        server = Server(command_under_test(), tmp_path / str(number))
        server.launch()
        eventually(lambda server=server, part=part: list(server.data_dir.glob(part)), interval=0.001)
        server.kill()
        server.start()
        client = Client(server.endpoint)
        status = client.call("Maintenance/Status", rpc.StatusRequest(), rpc.StatusResponse)
        assert status.header.member_id == MEMBER_ID and status.leader == MEMBER_ID
        assert client.put_pair("k", 1) == 2
        client.close()
        server.stop()


def test_server_fails_to_start_if_the_data_directory_has_a_database_but_no_wal(tmp_path: Path) -> None:
    server = Server(command_under_test(), tmp_path)
    server.start()
    server.stop()
    (server.data_dir / "member" / "wal").rename(tmp_path / "wal")
    with pytest.raises(NotReady, match=r"no WAL found in .*, but the database"):
        server.start()
