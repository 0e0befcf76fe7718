"""Crash recovery, which reconciles the WAL with the database after a crash or a clean shutdown.

Recovery has three steps:

1. The database is opened in whatever state it has on disk. The database contains the result of all entries up to some
   index A. The index A is stored in the same atomic batch as the data. A clean shutdown flushes the database, so A is
   then the last applied entry.
2. The WAL is read from the segment that contains entry A + 1. An incomplete last record (a torn tail) is removed,
   because its write was never acknowledged.
3. The entries after A are passed to the Raft engine. Entries up to the commit index are applied immediately. The other
   entries are applied when the next leader commits them.

The database and the entries after A together contain every acknowledged write, because a response is sent only after
its entry is synced.

Recovery fails in these cases:

- The WAL begins after entry A + 1, which means that WAL segments or the database were removed.
- The WAL ends before entry A, which means that synced writes were lost or that the power failed while --unsafe-no-fsync
  was set.
- The WAL has a corrupt record. An unreadable record that looks like a torn tail also counts as corrupt if a later
  record shows that the lost entry was committed. See :func:`check_nothing_committed_after`.
"""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.consensus.raft.wal_records import decode_hard_state
from pyetcd.storage.file_ops import Files
from pyetcd.storage.wal_codec import RecordType, framed_records
from pyetcd.storage.wal_reader import CorruptWal, TornTail, WalContents, read_wal
from pyetcd.storage.wal_segment_reader import read_from_offset
from pyetcd.storage.wal_segment_writer import repair


def recover(
    directory: str, applied: int, files: Files, repaired: Callable[[TornTail], object] = lambda torn: None
) -> WalContents:
    """Read the WAL for a database whose last applied entry is ``applied``.

    An incomplete last record (a torn tail) is removed. The callback ``repaired`` is then called, and the WAL is read
    again. If the second read also finds an incomplete record, the WAL counts as corrupt.

    Raises CorruptWal if the WAL has a corrupt record or does not continue from the entry ``applied``. Raises WalLocked
    if another process is writing the WAL.
    """
    try:
        contents = read_wal(directory, applied)
        check_nothing_committed_after(contents.segments[-1].path, contents.tail_offset, contents.last_index)
    except TornTail as torn:
        check_nothing_committed_after(torn.path, torn.offset, torn.last_index)
        repair(torn, files)
        repaired(torn)
        contents = _read_again(directory, applied)
    if contents.last_index < applied:
        raise CorruptWal(
            f"{contents.segments[-1].path}: the WAL ends at entry {contents.last_index}, but the database is at "
            f"entry {applied}"
        )
    _check_no_snapshot_is_missing(contents, applied)
    return contents


def _check_no_snapshot_is_missing(contents: WalContents, applied: int) -> None:
    """Raise CorruptWal if the database lacks a snapshot that this member received from a leader.

    The snapshot replaced part of the log, so the WAL does not have the entries that would bring the database up to
    date.
    """
    for snapshot in contents.snapshots:
        if applied < snapshot.index <= contents.hard_state.commit and (
            snapshot.index > contents.last_index or contents.entries[snapshot.index - applied - 1].term != snapshot.term
        ):
            raise CorruptWal(
                f"{contents.segments[-1].path}: the WAL continues from a snapshot at entry {snapshot.index}, but the "
                f"database is at entry {applied}. Remove this member from the cluster and add it again"
            )


def check_nothing_committed_after(path: str, offset: int, last_index: int) -> None:
    """Raise CorruptWal if an unreadable record that looks like a torn tail has lost a committed entry.

    A lost sector in the middle of the WAL can look like a torn write. Removing the records from that sector on could
    discard entries that were acknowledged to clients.

    The WAL stores an entry in one write, and stores a commit index that covers the entry in a later write. This
    function therefore searches the rest of the segment for a commit index above ``last_index``. Such a commit index
    proves that the unreadable entry was written completely, and that its data was lost afterward. A commit index of 1
    is ignored, because a single-node cluster stores and commits its first entry in the same write.

    Args:
        path: The WAL segment that contains the unreadable record.
        offset: The position of the unreadable record in the segment.
        last_index: The index of the last entry that could be read.
    """
    remainder = read_from_offset(path, offset)
    states = framed_records(remainder, 0, len(remainder), RecordType.STATE)
    commit = max((_commit(state.data) for state in states), default=0)
    if commit > max(last_index, 1):
        raise CorruptWal(
            f"{path}: corrupt record at offset {offset}: the WAL is readable up to entry {last_index}, "
            f"but entry {commit} was committed"
        )


def _commit(state: bytes) -> int:
    try:
        return decode_hard_state(state).commit
    except ValueError:  # the bytes are part of a value and only look like a record
        return 0


def _read_again(directory: str, applied: int) -> WalContents:
    try:
        return read_wal(directory, applied)
    except TornTail as torn:
        raise CorruptWal(str(torn)) from None
