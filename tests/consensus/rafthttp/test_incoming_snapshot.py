"""Malformed snapshots are rejected with etcd's messages, and valid snapshots are on disk before the response."""

from __future__ import annotations

import http.client
import os
from pathlib import Path

import pytest
from pyetcd.conformance.case_format.compare import normalize_spaces

from pyetcd.consensus.rafthttp.headers import MemberIdentity, PeerRejection
from pyetcd.consensus.rafthttp.incoming_snapshot import IncomingSnapshot
from pyetcd.consensus.rafthttp.peer_status import TransferCounters
from pyetcd.consensus.rafthttp.snapshot_body import encode_snapshot_message
from pyetcd.pb import raft_pb2
from pyetcd.storage import received_snapshot
from pyetcd.storage.file_ops import FileOps
from pyetcd.storage.received_snapshot import ReceivedSnapshot
from pyetcd.storage.worker_thread import SteppedWorker
from tests.servers import Server
from tests.upstream_tools import require_tool


def snapshot_message(index: int = 7) -> bytes:
    message = raft_pb2.Message(type=raft_pb2.MsgSnap, to=1, term=3, snapshot={"metadata": {"index": index, "term": 2}})
    setattr(message, "from", 2)
    return message.SerializeToString()


MESSAGE = snapshot_message()
BROKEN = {
    "nothing": (b"", "failed to decode raft message (EOF)"),
    "half a length": (b"\0\0", "failed to decode raft message (unexpected EOF)"),
    "half a message": ((5).to_bytes(8) + b"ab", "failed to decode raft message (unexpected EOF)"),
    "no protobuf": (
        (2).to_bytes(8) + b"\xff\xff",
        "failed to decode raft message (proto:\N{NO-BREAK SPACE}cannot parse invalid wire-format data)",
    ),
    "a giant": ((65 << 20).to_bytes(8) + b"ab", "failed to decode raft message (rafthttp: error limit exceeded)"),
    "a heartbeat": ((2).to_bytes(8) + b"\x08\x08", "wrong raft message type"),
}


class Raft:
    """A fake Raft that records what it receives. Its disk writes run only when the test steps them."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.worker = SteppedWorker()
        self.messages: list[tuple[int, bytes]] = []

    def snapshot_begins(self, message: bytes) -> ReceivedSnapshot:
        index = raft_pb2.Message.FromString(message).snapshot.metadata.index
        return ReceivedSnapshot(str(self.folder), index, FileOps(), self.worker)

    def received(self, sender: int, message: bytes) -> None:
        self.messages.append((sender, message))

    def peer_exited(self, id: int) -> None: ...

    def undelivered(self, message: bytes) -> None: ...

    def unreachable(self, id: int) -> None: ...

    def snapshot_sent(self, id: int, arrived: bool) -> None: ...

    def is_removed(self, id: int) -> bool:
        return False

    def removed(self) -> None: ...


class Arrival:
    """One incoming snapshot, and the fake ``Raft`` that receives the snapshot."""

    def __init__(self, folder: Path, refusal: PeerRejection | None = None) -> None:
        self.raft = Raft(folder)
        self.transfers = TransferCounters()
        self.answers: list[PeerRejection | None] = []
        self.went_on = 0
        self.incoming = IncomingSnapshot(self.raft, refusal, lambda _: self.transfers)

    def go_on(self) -> None:
        self.went_on += 1

    def send(self, *pieces: bytes) -> list[bool]:
        return [self.incoming.feed(piece, self.go_on) for piece in pieces]

    def end(self) -> None:
        self.incoming.end(self.answers.append)


@pytest.mark.parametrize("name", BROKEN)
def test_malformed_snapshot_is_rejected(name: str, tmp_path: Path) -> None:
    body, text = BROKEN[name]
    arrival = Arrival(tmp_path)
    arrival.send(body, b"more") if body[8:] == b"\x08\x08" else arrival.send(body)
    arrival.end()
    assert arrival.answers == [PeerRejection(400, text)]
    assert not arrival.raft.messages
    assert not arrival.raft.worker.jobs


def test_etcd_rejects_malformed_snapshots_with_the_same_messages_as_pyetcd(tmp_path: Path) -> None:
    server = Server((str(require_tool("etcd")),), tmp_path)
    server.start()
    try:
        connection = http.client.HTTPConnection("127.0.0.1", server.peer_port, timeout=60)
        connection.request("GET", "/members")
        answer = connection.getresponse()
        answer.read()
        own = MemberIdentity(2, int(answer.headers["X-Etcd-Cluster-ID"], 16), "3.7.1", ("http://127.0.0.1:1",))
        for body, text in BROKEN.values():
            connection = http.client.HTTPConnection("127.0.0.1", server.peer_port, timeout=60)
            connection.request("POST", "/raft/snapshot", body, own.request_headers())
            answer = connection.getresponse()
            assert (answer.status, normalize_spaces(answer.read().decode())) == (400, normalize_spaces(text) + "\n")
    finally:
        server.stop()


def test_snapshot_is_passed_to_raft_only_after_it_is_on_disk(tmp_path: Path) -> None:
    arrival = Arrival(tmp_path)
    arrival.send(encode_snapshot_message(MESSAGE) + b"data", b"base")
    arrival.end()
    assert (arrival.answers, arrival.raft.messages) == ([], [])
    arrival.raft.worker.close()
    assert (arrival.answers, arrival.raft.messages) == ([None], [(2, MESSAGE)])
    assert {file.name: file.read_bytes() for file in tmp_path.iterdir()} == {"0000000000000007.snap.db": b"database"}
    assert (arrival.transfers.successes, arrival.transfers.in_flight) == (1, 0)


def test_interrupted_snapshot_leaves_no_file(tmp_path: Path) -> None:
    arrival = Arrival(tmp_path)
    arrival.send(encode_snapshot_message(MESSAGE) + b"data")
    arrival.incoming.lost()
    arrival.raft.worker.close()
    assert (list(tmp_path.iterdir()), arrival.raft.messages) == ([], [])
    assert (arrival.transfers.failures, arrival.transfers.in_flight) == (1, 0)


def test_incoming_snapshot_is_rejected_with_http_500_if_the_disk_is_full(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    written: list[bytes] = []

    def write(descriptor: int, data: bytes, offset: int) -> int:
        """Fail only the second write. Later writes would succeed, but must not leave a gap in the file."""
        written.append(data)
        if len(written) == 2:
            raise OSError(28, "no space left on device")
        return len(data)

    arrival = Arrival(tmp_path)
    monkeypatch.setattr(os, "pwrite", write)
    arrival.send(encode_snapshot_message(MESSAGE) + b"a", b"b", b"c")
    arrival.end()
    arrival.raft.worker.close()
    assert arrival.answers == [PeerRejection(500, "failed to save KV snapshot ([Errno 28] no space left on device)")]
    assert (written, list(tmp_path.iterdir()), arrival.raft.messages) == ([b"a", b"b"], [], [])


def test_slow_disk_applies_backpressure_to_the_sender(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(received_snapshot, "_MAX_PENDING_BYTES", 10)
    arrival = Arrival(tmp_path)
    assert arrival.send(encode_snapshot_message(MESSAGE), b"x" * 10, b"x") == [True, True, False]
    while arrival.raft.worker.step() and not arrival.went_on:
        pass
    assert arrival.went_on == 1
    assert arrival.send(b"x") == [True]
    arrival.incoming.lost()
    while arrival.raft.worker.step():
        pass


def test_snapshot_is_not_stored_if_the_request_was_rejected_because_of_its_headers(tmp_path: Path) -> None:
    refusal = PeerRejection(412, "cluster ID mismatch")
    arrival = Arrival(tmp_path, refusal)
    arrival.send(encode_snapshot_message(MESSAGE) + b"data")
    arrival.end()
    assert (arrival.answers, list(tmp_path.iterdir())) == ([refusal], [])


def test_failure_to_create_the_snapshot_file_returns_status_500(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def full(_self: Raft, _message: bytes) -> ReceivedSnapshot:
        raise OSError("no place")

    monkeypatch.setattr(Raft, "snapshot_begins", full)
    arrival = Arrival(tmp_path)
    arrival.send(encode_snapshot_message(MESSAGE) + b"data", b"base")
    arrival.end()
    assert arrival.answers == [PeerRejection(500, "failed to save KV snapshot (no place)")]
    assert (arrival.transfers.failures, arrival.transfers.in_flight) == (1, 0)
