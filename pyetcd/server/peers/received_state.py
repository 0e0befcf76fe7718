"""A state that the leader has sent, in the place of the member's own, while everything goes on.

Its rows are written and its index is built beside the old state, on the background's thread.  When the log has noted
how far the state is, all parts of the member take over what they find in it, in one turn.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import NamedTuple

from pyetcd.consensus.raft.records import decode_conf_state
from pyetcd.member.compactor import Compactor
from pyetcd.member.member import Member
from pyetcd.member.parts import CompactionQueue
from pyetcd.pb import raft_pb2
from pyetcd.server.assembly import MemberParts
from pyetcd.server.bootstrap import attachments
from pyetcd.server.datadir.official import check_revisions, checked_rows
from pyetcd.server.peers.state_lines import IncomingState
from pyetcd.server.storage import DiskStorage
from pyetcd.state.cluster.membership import keep_members
from pyetcd.state.mvcc.backend import Backend, Bucket, Rows
from pyetcd.state.mvcc.index import Index
from pyetcd.state.mvcc.rebuild import BATCH, load
from pyetcd.storage.bbolt.reader import BboltReader
from pyetcd.storage.received_snapshot import database_name
from pyetcd.storage.rocks import RocksBackend
from pyetcd.storage.snap import write_snap
from pyetcd.storage.state_folder import accept
from pyetcd.storage.tables import incoming_tables, move_tables
from pyetcd.storage.wal_reader import SnapshotRecord

Done = Callable[[BaseException | None], object]


class Loaded(NamedTuple):
    """A received state, loaded beside the old one."""

    backend: RocksBackend
    index: Index  # type: ignore[assignment]  # shadows tuple.index
    unfinished: int | None  # revision of a compaction
    attached: list[tuple[bytes, int]]  # keys and their leases


class ReceivedStates:
    """Installs the states that the leader sends, one at a time, as raft hands them out."""

    def __init__(self, parts: MemberParts) -> None:
        self._parts = parts

    @property
    def _storage(self) -> DiskStorage:
        """The storage, which is on disk: a member in memory began alone, and others have their state from it."""
        storage = self._parts.state.storage
        assert isinstance(storage, DiskStorage), "a member in memory cannot take over a state"
        return storage

    def begin(self, message: bytes) -> IncomingState:
        """Return the place for the database or the tables that come with this raftpb.Message."""
        storage = self._storage
        return IncomingState(message, self._parts.log, storage.directory.snap, storage.files, storage.background)

    def install(self, snapshot: bytes, done: Done) -> None:
        metadata = raft_pb2.Snapshot.FromString(snapshot).metadata
        members = decode_conf_state(metadata.conf_state.SerializeToString())
        record = SnapshotRecord(metadata.index, metadata.term, members)
        self._tell("applying snapshot", record)
        loaded: list[Loaded] = []
        self._storage.background.submit(
            lambda: loaded.append(self._load(record)), lambda error: self._loaded(record, loaded, error, done)
        )

    def _load(self, record: SnapshotRecord) -> Loaded:
        """Load a state beside the old one; on the background's thread."""
        directory, files = self._storage.directory, self._storage.files
        state = directory.new_state()
        tables = incoming_tables(directory.snap, record.index)
        is_ours = os.path.isdir(tables)
        if is_ours:
            move_tables(tables, state, files)
        backend = RocksBackend(state, self._storage.damaged, may_change=directory.must_be_ours)
        index = Index(backend)
        database = os.path.join(directory.snap, database_name(record.index))
        unfinished = read_tables(index) if is_ours else read_state(database, index)
        if record.conf_state is not None:
            keep_members(backend, {*record.conf_state.voters, *record.conf_state.learners})
            backend.commit()
        backend.flush()
        write_snap(directory.snap, record, files)
        files.remove(database)
        attached = list(attachments(index)) if backend.scan(Bucket.LEASE, b"", None, 1) else []
        return Loaded(backend, index, unfinished, attached)

    def _loaded(
        self,
        record: SnapshotRecord,
        loaded: list[Loaded],
        error: BaseException | None,
        done: Done,
    ) -> None:
        if error is not None:
            done(error)
        else:
            self._storage.wal.save_snapshot(record, None, partial(self._recorded, record, loaded[0], done))

    def _recorded(self, record: SnapshotRecord, loaded: Loaded, done: Done, error: BaseException | None) -> None:
        """Have the state count, now that the log knows of it."""
        if error is not None:
            done(error)
            return
        log = self._parts.log
        log.info("applied incoming Raft snapshot", {"snapshot-index": record.index})
        accept(self._storage.directory.snap, self._storage.files)
        log.info("applySnapshot: opened snapshot backend")
        self._take_over(loaded)
        log.info("restored mvcc store", {"consistent-index": record.index})
        self._storage.checkpoints.restart(record.index)
        done(None)
        self._tell("applied snapshot", record)

    def _tell(self, text: str, record: SnapshotRecord) -> None:
        """Log where this member is, and where the state of the leader."""
        fields = {
            "current-snapshot-index": self._storage.checkpoints.last_index,
            "current-applied-index": self._parts.member.applied_index,
            "incoming-leader-snapshot-index": record.index,
            "incoming-leader-snapshot-term": record.term,
        }
        self._parts.log.info(text, fields)

    def _take_over(self, loaded: Loaded) -> None:
        parts = self._parts
        old = self._storage.backend.take_over(loaded.backend)
        self._storage.background.submit(old.abandon, lambda _: None)
        replace_state(parts.member, parts.compactor, parts.compactions, *loaded[1:])


def read_state(database: str, index: Index) -> int | None:
    """Fill a new index and its empty backend, in one walk over the file; see rebuild.load.

    Raises BrokenFile or ValueError when something in the file does not hold: what was read by then counts for nothing.
    """
    backend = index.backend
    with BboltReader(database) as reader:
        for bucket in Bucket:
            if bucket is not Bucket.KEY:
                for _ in _stored(reader, backend, bucket):
                    pass
        return load(index, (0, _stored(reader, backend, Bucket.KEY)))


def read_tables(index: Index) -> int | None:
    """Fill a new index from the tables of another member; see rebuild.load.

    All of them are read, and with that checked.  Raises DamagedState, BrokenFile or ValueError as read_state does.
    """
    backend = index.backend
    for bucket in Bucket:
        if bucket is not Bucket.KEY:
            backend.scan(bucket, b"", None)
    skip, batches = backend.columns(Bucket.KEY, BATCH)
    return load(index, (skip, _checked(batches, skip)))


def _checked(batches: Iterator[Rows], skip: int) -> Iterator[Rows]:
    for keys, values in batches:
        check_revisions("tables", keys, values, skip)
        yield keys, values


def _stored(reader: BboltReader, backend: Backend, bucket: Bucket) -> Iterator[Rows]:
    """Store the rows of a bucket in batches, and yield each once it is in the backend."""
    for batch in checked_rows(reader, bucket):
        keys, values = zip(*batch, strict=True)
        backend.put_all(bucket, keys, values)
        backend.commit()
        yield keys, values


def replace_state(
    member: Member,
    compactor: Compactor,
    compactions: CompactionQueue,
    index: Index,
    unfinished: int | None,
    attached: Iterable[tuple[bytes, int]],
) -> None:
    """Have every part of the member know what its backend has now, which is another state of the same history.

    The last three as in Loaded: they were found beforehand, because one look at each of a million keys takes a second.
    """
    store = member.store
    known = store.revision
    compactor.forget()
    store.take_over(index)
    if unfinished is not None:
        compactions.add(store.compact(unfinished))
    member.lessor.load(attached)
    member.alarms.load()
    member.membership.load()
    member.auth.load()
    member.machine.quota.refresh()
    member.hub.replaced(known)
    member.peers.follow_members()
