"""Receives and installs snapshots from other members.

If Raft ignores a received snapshot, this module deletes that snapshot's files.
"""

from __future__ import annotations

import os
import shutil
from functools import partial

from pyetcd.pb import raft_pb2
from pyetcd.server.disk_storage import DiskStorage
from pyetcd.server.member_builder import MemberParts
from pyetcd.server.peers.snapshot_installer import (
    SnapshotInstaller,
    load_bbolt_snapshot,
    load_table_snapshot,
)
from pyetcd.server.peers.snapshot_logging import SnapshotReceiver
from pyetcd.server.peers.snapshot_verification import PreloadedTables, verify_snapshot
from pyetcd.state.mvcc.index import Index
from pyetcd.state.mvcc.value_cache import ValueCache
from pyetcd.storage.free_memory import release_free_memory
from pyetcd.storage.received_snapshot import database_name
from pyetcd.storage.replace_database import current_database, install_database, remove_replaced
from pyetcd.storage.rocksdb_backend import RocksBackend
from pyetcd.storage.snap_files import write_snap
from pyetcd.storage.sst_transfer import incoming_tables, move_tables
from pyetcd.storage.wal_reader import SnapshotRecord
from pyetcd.storage.worker_thread import DoneCallback

_READER_SECONDS = 30.0  # responses that are still being sent can keep the previous state in memory


class ReceivedSnapshotFiles:
    """Stores the snapshots from other members on disk, and installs each snapshot that Raft accepts."""

    def __init__(self, parts: MemberParts) -> None:
        self._parts = parts
        self._transfers: set[object] = set()  # in progress
        self._stored: set[int] = set()  # indexes of the snapshots that may have files
        self._preloaded: dict[int, PreloadedTables] = {}  # by snapshot index; only the background thread uses this

    @property
    def _storage(self) -> DiskStorage:
        """The member's on-disk storage, into which a received snapshot is installed."""
        # An in-memory member never receives a snapshot, because it is always the first member of its cluster. It only
        # sends snapshots to the members that join later.
        storage = self._parts.state.storage
        assert isinstance(storage, DiskStorage), "an in-memory member cannot install a snapshot"
        return storage

    def begin(self, message: bytes) -> SnapshotReceiver:
        """Start receiving a snapshot, and return the object that stores the incoming data.

        ``message`` is the encoded raftpb.Message that announces the snapshot. The data is a bbolt database or a set of
        RocksDB tables.
        """
        storage, transfer = self._storage, object()
        snapshot = raft_pb2.Message.FromString(message).snapshot
        index = snapshot.metadata.index
        preload = not self._stored  # Next to another snapshot, a preloaded index could be a third copy of the data.
        self._transfers.add(transfer)
        self._stored.add(index)
        return SnapshotReceiver(
            message,
            self._parts.log,
            storage.directory.snap,
            storage.files,
            storage.background,
            verify=partial(self._verify, index, snapshot.data, preload),
            ended=partial(self._transfers.discard, transfer),
        )

    def _verify(self, index: int, data: bytes, preload: bool, path: str) -> None:
        self._preloaded.clear()
        values = self._parts.member.store.values.for_snapshot() if preload else None
        if tables := verify_snapshot(index, path, values, data):
            self._preloaded[index] = tables

    def install(self, snapshot: bytes, done: DoneCallback) -> None:
        """Install a raftpb.Snapshot whose files have arrived."""
        parts, storage = self._parts, self._storage

        def installed(error: BaseException | None) -> None:
            done(error)
            storage.background.submit(release_free_memory, _ignore)
            parts.member.later(_READER_SECONDS, partial(storage.background.submit, release_free_memory, _ignore))

        SnapshotInstaller(
            parts.member,
            parts.compactor,
            parts.compactions,
            storage.wal,
            storage.checkpoints,
            storage.background,
            parts.log,
            partial(DiskSnapshotStorage, storage, self._preloaded, values=parts.member.store.values.for_snapshot()),
        ).install(snapshot, installed)

    def remove_unused(self) -> None:
        """Remove the files of received snapshots that are already installed, or that Raft has ignored.

        Nothing is removed while a snapshot transfer is in progress.
        """
        if not self._stored or self._transfers:
            return
        member = self._parts.member
        # Raft raises the commit index when it accepts a snapshot, and the applied index follows when the snapshot is
        # installed. A snapshot between those two indexes is therefore still needed.
        for index in [index for index in self._stored if not member.applied_index < index <= member.commit_index]:
            self._stored.remove(index)
            self._storage.background.submit(partial(self._remove, index), _ignore)

    def _remove(self, index: int) -> None:
        if index in self._preloaded:
            del self._preloaded[index]
            release_free_memory()
        storage = self._storage
        storage.files.remove(os.path.join(storage.directory.snap, database_name(index)))
        shutil.rmtree(incoming_tables(storage.directory.snap, index), ignore_errors=True)


class DiskSnapshotStorage:
    """Stores a snapshot from the leader in RocksDB. Implements snapshot_installer.SnapshotStorage."""

    _backend: RocksBackend

    def __init__(
        self,
        storage: DiskStorage,
        preloaded: dict[int, PreloadedTables],
        record: SnapshotRecord,
        values: ValueCache | None = None,
    ) -> None:
        self._values = values
        self._preloaded = preloaded
        self._storage = storage
        self._record = record
        self._snap = storage.directory.snap
        self._database = os.path.join(self._snap, database_name(record.index))

    def read(self) -> tuple[Index, int | None]:
        storage = self._storage
        path = storage.directory.new_database_dir()
        tables = incoming_tables(self._snap, self._record.index)
        has_tables = os.path.isdir(tables)
        preloaded = self._preloaded.pop(self._record.index, None)
        # Two senders can have different files for one log index, because each compacts its history at its own pace.
        if preloaded and not (has_tables and os.path.samestat(preloaded.directory, os.stat(tables))):
            preloaded = None
        if has_tables:
            move_tables(tables, path, storage.files)
        self._backend = RocksBackend(path, storage.log_corruption, check_in_place=storage.directory.check_in_place)
        index = Index(self._backend, self._values)
        if preloaded:
            index.replace_contents(preloaded.keys)
            return index, preloaded.unfinished
        return index, load_table_snapshot(index) if has_tables else load_bbolt_snapshot(self._database, index)

    def save(self) -> None:
        self._backend.flush()
        write_snap(self._snap, self._record, self._storage.files)
        self._storage.files.remove(self._database)

    def accept(self) -> None:
        install_database(self._snap, self._storage.files)

    def activate(self) -> None:
        storage = self._storage
        previous = storage.backend.swap_database(self._backend)
        remove = partial(storage.background.submit, partial(self._remove_previous, storage.backend.path), _ignore)
        storage.background.submit(partial(previous.retire, remove), _ignore)

    def _remove_previous(self, path: str) -> None:
        """Remove the old database after the snapshot at ``path`` has been installed.

        If a newer snapshot is already waiting to be installed, do nothing. Installing the newer snapshot removes the
        old database.
        """
        self._storage.files.check_in_place()
        if os.path.samefile(path, current_database(self._snap)):
            remove_replaced(self._snap)


def _ignore(error: BaseException | None) -> None:
    """Ignore an error from deleting obsolete database files, because the next startup removes what remains."""
