"""A snapshot for a lagging member is sent in bounded chunks and arrives intact."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from twisted.internet.defer import Deferred, succeed

from pyetcd.base.log_interface import NO_LOG
from pyetcd.errors import DamagedState
from pyetcd.member.applier import CONF_STATE, CONSISTENT_INDEX, TERM
from pyetcd.pb import raft_pb2
from pyetcd.server.disk_storage import DiskStorage
from pyetcd.server.peers.snapshot_files import DiskSnapshotStorage, ReceivedSnapshotFiles
from pyetcd.server.peers.snapshot_installer import load_bbolt_snapshot, load_table_snapshot
from pyetcd.server.peers.snapshot_logging import CorruptSnapshot
from pyetcd.server.peers.snapshot_sender import PIECE_BYTES, database_chunks
from pyetcd.server.peers.snapshot_verification import verify_snapshot
from pyetcd.server.peers.sst_sender import copy_database
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.index import Index
from pyetcd.state.mvcc.store import Store
from pyetcd.storage.bbolt.page import PAGE_SIZE
from pyetcd.storage.bbolt.reader import CorruptBboltFile
from pyetcd.storage.file_ops import FileOps
from pyetcd.storage.rocksdb_backend import RocksBackend
from pyetcd.storage.sst_transfer import FORMAT, TableReceiver, TableSender
from pyetcd.storage.worker_thread import SteppedWorker

KEYS = 3000
VALUE = b"v" * 300


def written(folder: Path) -> Store:
    """Return a store with new, overwritten and deleted keys, and with a compaction in the middle of its history."""
    store = Store(RocksBackend(str(folder)))
    for number in range(KEYS):
        store.put(b"key/%05d" % number, VALUE)
    store.delete_range(b"key/00010", b"key/00020")
    for number in range(100):
        store.put(b"key/%05d" % (number * 7), b"again", 5)
    compaction = store.compact(KEYS // 2)
    store.backend.commit()
    while not compaction.done:
        compaction.step()
        store.backend.commit()
    return store


def pieces(store: Store) -> list[bytes]:
    assert isinstance(store.backend, RocksBackend)
    rows = store.backend.snapshot().rows

    async def gathered() -> list[bytes]:
        return [piece async for piece in database_chunks(rows, "3.7.0", lambda: succeed(None))]

    found: list[list[bytes]] = []
    Deferred.fromCoroutine(gathered()).addCallback(found.append)
    return found[0]


def test_bbolt_snapshot_arrives_intact_in_bounded_chunks(tmp_path: Path) -> None:
    sent = written(tmp_path / "sent")
    found = pieces(sent)
    assert len(found) > 5 and max(map(len, found)) < PIECE_BYTES + 2 * PAGE_SIZE
    file = tmp_path / "database"
    file.write_bytes(b"".join(found))
    backend = RocksBackend(str(tmp_path / "received"))
    index = Index(backend)
    assert load_bbolt_snapshot(str(file), index) is None
    assert (index.revision, index.compact_revision) == (sent.revision, sent.compact_revision)
    assert list(index.live.items()) == list(sent.live.items())
    for bucket in Bucket:
        assert backend.scan(bucket, b"", None) == sent.backend.scan(bucket, b"", None)


def test_bbolt_snapshot_with_a_corrupt_page_is_rejected(tmp_path: Path) -> None:
    data = bytearray(b"".join(pieces(written(tmp_path / "sent"))))
    data[20 * PAGE_SIZE : 21 * PAGE_SIZE] = bytes(PAGE_SIZE)
    file = tmp_path / "database"
    file.write_bytes(data)
    with pytest.raises(CorruptBboltFile):
        load_bbolt_snapshot(str(file), Index(RocksBackend(str(tmp_path / "received"))))


def test_bbolt_snapshot_with_a_malformed_key_row_is_rejected(tmp_path: Path) -> None:
    sent = written(tmp_path / "sent")
    sent.backend.put(Bucket.KEY, (1 << 20).to_bytes(8, "big") + b"_" + bytes(8), b"garbage")
    sent.backend.commit()
    file = tmp_path / "database"
    file.write_bytes(b"".join(pieces(sent)))
    with pytest.raises(CorruptBboltFile, match="is not a valid key revision"):
        load_bbolt_snapshot(str(file), Index(RocksBackend(str(tmp_path / "received"))))


def copied(sent: Store, folder: Path) -> tuple[raft_pb2.Message, RocksBackend]:
    """Transfer the tables. Return the snapshot message and a backend that is opened on the received tables."""
    assert isinstance(sent.backend, RocksBackend)
    asked = raft_pb2.Message(type=raft_pb2.MsgSnap)
    asked.snapshot.metadata.index, asked.snapshot.metadata.term = 5, 2
    asked.snapshot.metadata.conf_state.voters.extend((1, 2))
    message, tables = copy_database(sent.backend, str(folder / "copy"), asked.SerializeToString())
    arriving = TableReceiver(str(folder), 5, FileOps())
    arriving.open()
    while piece := tables.read(PIECE_BYTES):
        arriving.write(piece)
    tables.close()
    arriving.commit()
    return raft_pb2.Message.FromString(message), RocksBackend(arriving.path)


def applied(sent: Store, index: int, members: bytes = b'{"voters":[1,2],"auto_leave":false}') -> None:
    sent.backend.put(Bucket.META, CONF_STATE, members)
    sent.backend.put(Bucket.META, CONSISTENT_INDEX, index.to_bytes(8))
    sent.backend.put(Bucket.META, TERM, (3).to_bytes(8))
    sent.backend.commit()


def test_rocksdb_snapshot_arrives_intact_and_reports_the_applied_index_at_the_time_of_the_copy(
    tmp_path: Path,
) -> None:
    sent = written(tmp_path / "sent")
    applied(sent, 9)  # more entries were applied after Raft created the snapshot message
    message, backend = copied(sent, tmp_path)
    assert (message.snapshot.metadata.index, message.snapshot.metadata.term) == (9, 3)
    index = Index(backend)
    assert load_table_snapshot(index) is None
    assert (index.revision, index.compact_revision) == (sent.revision, sent.compact_revision)
    assert list(index.live.items()) == list(sent.live.items())
    for bucket in Bucket:
        assert backend.scan(bucket, b"", None) == sent.backend.scan(bucket, b"", None)
    assert backend.size_in_use() == sent.backend.size_in_use()  # type: ignore[attr-defined]


def test_rocksdb_snapshot_is_not_sent_if_its_membership_differs_from_the_raft_message(tmp_path: Path) -> None:
    sent = written(tmp_path / "sent")
    applied(sent, 9, b'{"voters":[1,2,3],"auto_leave":false}')
    with pytest.raises(LookupError):
        copied(sent, tmp_path)
    assert not (tmp_path / "copy").exists()


def test_rocksdb_snapshot_with_a_corrupt_sst_file_is_rejected(tmp_path: Path) -> None:
    sent = written(tmp_path / "sent")
    applied(sent, 9)
    backend = copied(sent, tmp_path)[1]
    backend.abandon()
    table = max(Path(backend.path).glob("*.sst"), key=lambda path: path.stat().st_size)
    data = bytearray(table.read_bytes())
    data[len(data) // 2] ^= 0xFF
    table.write_bytes(data)
    with pytest.raises(DamagedState):
        load_table_snapshot(Index(RocksBackend(backend.path)))


def test_rocksdb_snapshot_with_a_malformed_key_row_is_rejected(tmp_path: Path) -> None:
    sent = written(tmp_path / "sent")
    sent.backend.put(Bucket.KEY, (1 << 20).to_bytes(8, "big") + b"_" + bytes(8), b"garbage")
    applied(sent, 9)
    with pytest.raises(CorruptBboltFile, match="is not a valid key revision"):
        load_table_snapshot(Index(copied(sent, tmp_path)[1]))


def test_snapshot_is_complete_even_if_rocksdb_compacts_its_files_during_the_copy(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent = written(tmp_path / "sent")
    backend, link, linked = sent.backend, os.link, list[str]()
    assert isinstance(backend, RocksBackend)
    backend.flush()
    applied(sent, 9)

    def link_and_compact(source: str, target: str) -> None:
        link(source, target)
        if source.endswith(".sst"):
            linked.append(os.path.basename(source))
            if len(linked) == 1:
                backend.compact_files()

    monkeypatch.setattr(os, "link", link_and_compact)
    copy = copied(sent, tmp_path)[1]
    assert copy.table_names() == backend.table_names() and linked[0] not in backend.table_names()
    for bucket in Bucket:
        assert copy.scan(bucket, b"", None) == backend.scan(bucket, b"", None)
    copy.abandon()
    backend.abandon()


def test_replaced_database_is_kept_until_its_last_reader_is_done(tmp_path: Path) -> None:
    backend, unused = RocksBackend(str(tmp_path)), list[bool]()
    applied(Store(backend), 9)
    rows = backend.snapshot().rows
    backend.retire(lambda: unused.append(True))
    assert len(list(rows(Bucket.META))) == 3 and not unused
    del rows
    assert unused


class Receiver:
    """A ReceivedSnapshotFiles with a fake member that has only a store, an applied index and a commit index."""

    def __init__(self, snap: Path, form: str, sent: Store) -> None:
        snap.mkdir()
        self.snap, self.form, self.sent = snap, form, sent
        self.worker = SteppedWorker()
        self.member = SimpleNamespace(applied_index=2, commit_index=2, store=sent)
        storage: Any = DiskStorage.__new__(DiskStorage)
        storage.directory, storage.files, storage.background = SimpleNamespace(snap=str(snap)), FileOps(), self.worker
        parts: Any = SimpleNamespace(state=SimpleNamespace(storage=storage), log=NO_LOG, member=self.member)
        self.files = ReceivedSnapshotFiles(parts)

    def receive(self, index: int, damage=bytes) -> BaseException | None:
        message = raft_pb2.Message(type=raft_pb2.MsgSnap)
        message.snapshot.metadata.index = index
        if self.form == "tables":
            assert isinstance(self.sent.backend, RocksBackend)
            message.snapshot.data = FORMAT.encode()
            self.sent.backend.checkpoint(copy := str(self.snap.parent / "copy"))
            tables = TableSender(copy)
            blocks = list(iter(lambda: tables.read(PIECE_BYTES), b""))
            tables.close()
        else:
            blocks = pieces(self.sent)
        incoming, results = self.files.begin(message.SerializeToString()), list[BaseException | None]()
        for block in blocks:
            incoming.write(damage(block))
        incoming.finish(results.append)
        assert self.names_after_cleanup(), "the cleanup must keep the files of a transfer in progress"
        if results[0] is not None:
            incoming.abort()
        return results[0]

    def names_after_cleanup(self) -> list[str]:
        self.files.remove_unused()
        self.worker.close()
        return os.listdir(self.snap)


@pytest.fixture(params=["tables", "database"])
def receiver(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Receiver]:
    """Yield a receiver for a database at entry 9."""
    backend = RocksBackend(str(tmp_path / "sent"))
    applied(sent := Store(backend), 9)
    yield Receiver(tmp_path / "snap", request.param, sent)
    backend.abandon()


@pytest.mark.parametrize("index", [8, 10])
def test_snapshot_is_rejected_if_its_applied_index_differs_from_the_index_in_the_raft_message(
    receiver: Receiver, index: int
) -> None:
    assert f"is at entry 9, but the snapshot message is for entry {index}" in str(receiver.receive(index))
    assert receiver.names_after_cleanup() == []


def test_received_snapshot_file_is_deleted_if_raft_ignores_the_snapshot(receiver: Receiver) -> None:
    assert receiver.receive(9) is None
    assert receiver.names_after_cleanup() == []


def test_accepted_snapshot_file_is_kept_until_it_has_been_installed(receiver: Receiver) -> None:
    assert receiver.receive(9) is None
    receiver.member.commit_index = 9
    assert receiver.names_after_cleanup()
    receiver.member.applied_index = 9
    assert receiver.names_after_cleanup() == []


@pytest.mark.parametrize(
    ("bucket", "key"),
    [
        (Bucket.KEY, (5).to_bytes(8) + b"_" + bytes(8)),
        (Bucket.META, b"finishedCompactRev"),
        (Bucket.CLUSTER, b"downgrade"),
        *((each, b"\xff") for each in (Bucket.LEASE, Bucket.ALARM, Bucket.AUTH_USERS, Bucket.AUTH_ROLES)),
        *((each, b"\xff") for each in (Bucket.MEMBERS, Bucket.MEMBERS_REMOVED)),
    ],
)
def test_snapshot_with_an_undecodable_row_is_rejected_on_receipt(receiver, bucket, key):
    receiver.sent.backend.put(bucket, key, b"\xff")
    receiver.sent.backend.commit()
    assert isinstance(receiver.receive(9), CorruptSnapshot)
    assert receiver.names_after_cleanup() == []


def test_corrupt_snapshot_does_not_replace_an_accepted_snapshot_with_the_same_index(receiver):
    receiver.sent.put(b"marker", VALUE * 100)
    receiver.sent.backend.commit()
    receiver.member.commit_index = 9
    assert receiver.receive(9) is None
    assert isinstance(receiver.receive(9, lambda block: block.replace(b"marker\x10", b"marker\x17")), CorruptSnapshot)
    (name,) = receiver.names_after_cleanup()
    verify_snapshot(9, str(receiver.snap / name))


@pytest.mark.parametrize("transfers", [1, 2])
def test_installation_uses_the_keys_of_the_last_transfer_for_an_index(receiver, transfers, tmp_path):
    receiver.member.commit_index = 9
    for number in range(transfers):
        receiver.sent.put(b"key %d" % number, VALUE)
        receiver.sent.backend.commit()
        assert receiver.receive(9) is None
    preloaded = receiver.files._preloaded
    assert bool(preloaded) == (receiver.form == "tables" and transfers == 1)
    (new := tmp_path / "new").mkdir()
    directory = SimpleNamespace(snap=str(receiver.snap), new_database_dir=lambda: str(new), check_in_place=bool)
    storage = SimpleNamespace(directory=directory, files=FileOps(), log_corruption=print)
    index, _ = DiskSnapshotStorage(storage, preloaded, SimpleNamespace(index=9)).read()
    index.backend.abandon()
    assert list(index.live.items()) == list(receiver.sent.live.items())
    assert not preloaded


def test_preloaded_keys_are_released_if_raft_ignores_the_snapshot(receiver):
    assert receiver.receive(9) is None
    receiver.names_after_cleanup()
    assert not receiver.files._preloaded


def test_sender_is_not_blamed_if_the_receiver_cannot_read_the_snapshot(receiver, monkeypatch):
    def fail(*arguments):
        raise OSError(5, "Input/output error")

    monkeypatch.setattr(os, "pread", fail)
    monkeypatch.setattr(os, "symlink", fail)
    error = receiver.receive(9)
    assert "Input/output error" in str(error) and not isinstance(error, CorruptSnapshot)


@pytest.mark.parametrize(
    ("key", "value"), [(b"clusterVersion", b"3/7.0"), (b"downgrade", b'{"target-version":"3/6.0","enabled":true}')]
)
def test_snapshot_with_a_malformed_version_is_rejected_on_receipt(receiver, key, value):
    receiver.sent.backend.put(Bucket.CLUSTER, key, value)
    receiver.sent.backend.commit()
    assert isinstance(receiver.receive(9), CorruptSnapshot)
