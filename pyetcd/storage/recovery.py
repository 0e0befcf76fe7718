"""Startup recovery, which finds the entries in the write-ahead log (WAL) that the database does not contain yet.

Every write to the database also stores the index of the last applied Raft entry. After a clean shutdown, the database
has all applied entries. After a crash, the database can be behind the WAL. Recovery has three steps:

1. Open the database, and read the index of its last applied entry. This index is called A below.
2. Read the WAL from the segment that contains entry A + 1. If the last record is incomplete (a torn tail), remove that
   record, because its write was never acknowledged.
3. Pass the entries after A to the Raft engine. Entries up to the commit index are applied immediately. The other
   entries are applied when the next leader commits them.

No acknowledged write is lost, because the server responds to a write only after its entry is synced to the WAL.

Recovery fails in these cases:

- The WAL begins after entry A + 1. WAL segments or the database were removed.
- The WAL ends before entry A. Synced writes were lost, or the power failed while --unsafe-no-fsync was set.
- The WAL has a corrupt record. :func:`check_nothing_committed_after` detects corruption that looks like a torn tail.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from pyetcd.consensus.raft.wal_records import decode_hard_state
from pyetcd.storage.file_ops import FileOps
from pyetcd.storage.wal_codec import RecordType, surviving_records
from pyetcd.storage.wal_reader import CorruptWal, TornTail, WalContents, read_wal
from pyetcd.storage.wal_segment_reader import read_from_offset
from pyetcd.storage.wal_segment_writer import repair

TORN_TAIL_ADVICE: Final = (
    "After a crash or a power loss, such a record is a write that was never acknowledged. Disk corruption can look the "
    "same, so if the server had stopped normally, check the disk and verify the most recent writes"
)


def recover(
    directory: str, applied: int, files: FileOps, on_repaired: Callable[[TornTail], object] = lambda torn: None
) -> WalContents:
    """Read and return the contents of the WAL. ``applied`` is the index of the last entry that the database contains.

    If a crash left the last record incomplete (a torn tail), remove that record and report the repair to the callback
    ``on_repaired``.

    Raises:
        CorruptWal: If the WAL has a corrupt record, does not continue from the database's last entry, or still ends
            with an incomplete record after the repair.
        WalLocked: If another process is writing the WAL.
    """
    try:
        contents = read_wal(directory, applied)
        check_nothing_committed_after(contents.segments[-1].path, contents.tail_offset, contents.last_index)
    except TornTail as torn:
        check_nothing_committed_after(torn.path, torn.offset, torn.last_index)
        repair(torn, files)
        on_repaired(torn)
        contents = _read_again(directory, applied)
    if contents.last_index < applied:
        raise CorruptWal(
            f"{contents.segments[-1].path}: the WAL ends at entry {contents.last_index}, but the database is at entry "
            f"{applied}. The WAL has lost entries"
        )
    _check_no_snapshot_is_missing(contents, applied)
    return contents


def _check_no_snapshot_is_missing(contents: WalContents, applied: int) -> None:
    """Raise CorruptWal if the WAL depends on a snapshot from the leader that is missing from the database.

    Replaying the WAL cannot repair such a database, because the WAL lacks the entries that the snapshot covers.
    """
    for snapshot in contents.snapshots:
        if applied < snapshot.index <= contents.hard_state.commit and (
            snapshot.index > contents.last_index or contents.entries[snapshot.index - applied - 1].term != snapshot.term
        ):
            raise CorruptWal(
                f"{contents.segments[-1].path}: the WAL continues from a snapshot at entry {snapshot.index}, but the "
                f"database is at entry {applied}"
            )


def check_nothing_committed_after(path: str, offset: int, last_index: int) -> None:
    """Raise CorruptWal if truncating a WAL segment at ``offset`` would discard a committed entry.

    Recovery calls this function before it truncates a record that appears to be left incomplete by a crash. The real
    cause could be a lost disk sector in the middle of the WAL, with acknowledged writes after it.

    Args:
        path: The WAL segment.
        offset: The position at which the readable records of the segment end.
        last_index: The index of the last entry that could be read.
    """
    # An entry and the commit index that covers it are stored in separate writes. A commit index above last_index in the
    # rest of the segment therefore proves that an entry was written completely and was lost afterward. A commit index
    # of 1 proves nothing, because a single-node cluster stores and commits its first entry in the same write.
    states = [record for record in surviving_records(read_from_offset(path, offset)) if record.type == RecordType.STATE]
    commit = max((_commit_index(state.data) for state in states), default=0)
    if commit > max(last_index, 1):
        raise CorruptWal(
            f"{path}: corrupt record at offset {offset}: the WAL is readable up to entry {last_index}, "
            f"but entry {commit} was committed"
        )


def _commit_index(state: bytes) -> int:
    try:
        return decode_hard_state(state).commit
    except ValueError:  # the bytes are part of a value and only look like a record
        return 0


def _read_again(directory: str, applied: int) -> WalContents:
    try:
        return read_wal(directory, applied)
    except TornTail as torn:
        raise CorruptWal(str(torn)) from None
