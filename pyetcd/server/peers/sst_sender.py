"""Prepares a Raft snapshot for sending to another pyetcd member.

The snapshot consists of the RocksDB table files and a Raft message. The message gives the index of the last log entry
that was applied to those files.
"""

from __future__ import annotations

import json
import os
import shutil
from collections.abc import AsyncIterator
from typing import NamedTuple

from twisted.internet.threads import deferToThreadPool

from pyetcd.member.applier import CONF_STATE, CONSISTENT_INDEX, TERM
from pyetcd.pb import raft_pb2
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.storage.rocksdb_backend import RocksBackend
from pyetcd.storage.sst_transfer import FORMAT, TableSender
from pyetcd.transport.net.twisted_event_loop import Reactor

PIECE_BYTES = 512 << 10


class TableSnapshot(NamedTuple):
    """RocksDB table files that are ready to be sent, and the raftpb.Message that precedes them."""

    message: bytes
    tables: TableSender


def copy_database(backend: RocksBackend, directory: str, message: bytes) -> TableSnapshot:
    """Copy the member's database into a new directory, for sending as a snapshot.

    This call blocks, and may run on any thread. The member keeps applying entries in the meantime, so the copy can be
    at a higher log index than the snapshot that Raft requested.

    Args:
        backend: The member's database.
        directory: The directory for the copy. Any existing contents are deleted.
        message: The encoded MsgSnap message that Raft wants to send to the peer.

    Returns:
        The copied files, together with a MsgSnap message that has the log index and term of the copy.

    Raises:
        DiskFailure: If the database cannot be copied.
        LookupError: If the membership has changed since Raft requested the snapshot.
    """
    shutil.rmtree(directory, ignore_errors=True)
    try:
        backend.checkpoint(directory)
        return TableSnapshot(_with_position(message, directory), TableSender(directory))
    except BaseException:
        shutil.rmtree(directory, ignore_errors=True)
        raise


def _with_position(message: bytes, directory: str) -> bytes:
    """Return the Raft snapshot ``message``, updated with the index and term of the database copy in ``directory``.

    This function also deletes the RocksDB table files in ``directory`` that the copy does not use.
    """
    state = RocksBackend(directory, read_only=True)
    try:
        index, term, members = (state.get(Bucket.META, key) or b"" for key in (CONSISTENT_INDEX, TERM, CONF_STATE))
        used = state.table_names()
    finally:
        state.abandon()
    for name in os.listdir(directory):
        if name.endswith(".sst") and name not in used:
            os.unlink(os.path.join(directory, name))
    decoded = raft_pb2.Message.FromString(message)
    metadata = decoded.snapshot.metadata
    found = json.loads(members or b"{}")
    if (found.get("voters"), found.get("learners", [])) != (
        sorted(metadata.conf_state.voters),
        sorted(metadata.conf_state.learners),
    ):
        raise LookupError("cannot send the snapshot: the cluster membership changed after the snapshot was requested")
    metadata.index, metadata.term = int.from_bytes(index), int.from_bytes(term)
    decoded.snapshot.data = FORMAT.encode()
    return decoded.SerializeToString()


async def table_chunks(tables: TableSender, reactor: Reactor) -> AsyncIterator[bytes]:
    """Yield the RocksDB table files in chunks.

    The files are read on a thread, so that a slow disk does not block the event loop.
    """
    pool = reactor.getThreadPool()
    while piece := await deferToThreadPool(reactor, pool, tables.read, PIECE_BYTES):
        yield piece
