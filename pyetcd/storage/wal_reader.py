"""Reads a WAL directory and reconstructs the Raft log from its records.

Raft can overwrite log entries, but the WAL is append-only. A later WAL record can therefore replace entries from
earlier records. The rules are in docs/protocol/files.md#wal-recovery.

A power loss can truncate the last write or lose any of its disk sectors. The incomplete end of the WAL is called a torn
tail. Its write was never acknowledged, so wal_segment_writer.repair() can safely remove the torn tail. Any other
unreadable record is reported as corruption with its file and offset, because acknowledged writes may follow it.
"""

from __future__ import annotations

import os
import re
from collections import deque
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Final

from pyetcd.consensus.raft.wal_records import (
    ConfState,
    Entry,
    HardState,
    decode_conf_state,
    decode_entry,
    decode_hard_state,
    encode_hard_state,
    with_min_term,
)
from pyetcd.pb.varint import checked_varint, fields, varint
from pyetcd.storage.directory_handle import resolve_fd_paths
from pyetcd.storage.wal_codec import BadRecord, RecordDecoder, RecordType
from pyetcd.storage.wal_segment_reader import read_segment

EARLIER_ENTRIES: Final = 5000
"""The number of already applied entries that recovery keeps for lagging peers.

The value is the default of etcd's --snapshot-catchup-entries.
"""


class CorruptWal(Exception):
    """The WAL is corrupt.  The message names the file and the offset."""

    def __init__(self, text: str) -> None:
        super().__init__(resolve_fd_paths(text))


class TornTail(Exception):
    """The exception for a WAL whose last record is incomplete, typically because of a power loss during a write.

    Truncating the segment file ``path`` at ``offset`` repairs the WAL. ``last_index`` is the index of the last entry
    before the incomplete record.
    """

    def __init__(self, path: str, offset: int, reason: str, last_index: int) -> None:
        super().__init__(resolve_fd_paths(f"{path}: torn record at offset {offset}: {reason}"))
        self.path = path
        self.offset = offset
        self.last_index = last_index


@dataclass(frozen=True, slots=True)
class Segment:
    """A WAL file, with its sequence number and the index of the first entry that it may contain."""

    sequence: int
    index: int
    path: str


@dataclass(frozen=True, slots=True)
class SnapshotRecord:
    """A WAL record that marks a snapshot.

    All changes up to the Raft index ``index`` are on disk, either in the database or in a snapshot file.
    """

    index: int
    term: int
    conf_state: ConfState | None = None


@dataclass(slots=True)
class WalContents:
    """The Raft log that was read from a WAL, and the information needed to append to that WAL.

    Attributes:
        segments: The segment files that were read. Older segment files may have been skipped.
        tail_offset: The offset in the last segment file at which to write the next record.
        base_index: The log index just before the first item of ``entries``. This is normally the last applied index.
        entries: All entries after ``base_index``, in order.
        earlier: Up to EARLIER_ENTRIES older entries, in order and ending at ``base_index``. Entries in skipped segment
            files are not included.
    """

    segments: list[Segment]
    metadata: bytes = b""
    hard_state: HardState = field(default_factory=HardState)
    entries: list[Entry] = field(default_factory=list)
    snapshots: list[SnapshotRecord] = field(default_factory=list)
    last_index: int = 0
    last_term: int = 0
    crc: int = 0
    tail_offset: int = 0
    base_index: int = 0
    earlier: list[Entry] = field(default_factory=list)

    @property
    def needs_bootstrap(self) -> bool:
        """True if the member crashed during its first startup, before it finished writing its initial log entries.

        Such a member has to be bootstrapped again.
        """
        # Only the initial entries have term 1, and they are known to be complete only once they are committed. The last
        # condition checks that the log starts at the first entry.
        term, vote, commit = self.hard_state
        return term <= 1 and vote == commit == 0 and self.last_index == len(self.entries)


_NAME: Final = re.compile(r"([0-9a-f]{16})-([0-9a-f]{16})\.wal")


def segment_name(sequence: int, index: int) -> str:
    """Return the file name of a segment."""
    return f"{sequence:016x}-{index:016x}.wal"


def list_segments(directory: str) -> list[Segment]:
    """Return all WAL segments in order. Other files are ignored, and a missing directory has no segments."""
    try:
        names = sorted(os.listdir(directory))
    except FileNotFoundError:
        return []
    found = [(_NAME.fullmatch(name), name) for name in names]
    return [Segment(int(m[1], 16), int(m[2], 16), os.path.join(directory, name)) for m, name in found if m]


def select_segments(directory: str, after: int) -> list[Segment]:
    """Return the segments that contain the entries after index ``after``.

    Raises CorruptWal if any segment is missing.
    """
    segments = list_segments(directory)
    if not segments:
        raise CorruptWal(f"{directory}: no WAL segment found")
    usable = [n for n, segment in enumerate(segments) if segment.index <= after + 1]
    if not usable:
        raise CorruptWal(
            f"{segments[0].path}: the WAL begins at entry {segments[0].index}, but entry {after + 1} is required"
        )
    chosen = segments[usable[-1] :]
    for before, segment in pairwise(chosen):
        if segment.sequence != before.sequence + 1:
            raise CorruptWal(f"{segment.path}: WAL segment {before.sequence + 1} is missing before this file")
    return chosen


def read_wal(directory: str, after: int = 0, applied: int = 0, omitted: tuple[bytes, ...] = ()) -> WalContents:
    """Read the WAL, and return the Raft log entries with an index above ``after``, including uncommitted entries.

    Args:
        directory: The WAL directory.
        after: The log index just before the first entry to return.
        applied: The index of the last entry that was applied to the database. If the member has installed a leader's
            snapshot whose index is above ``after``, only entries above ``applied`` are returned.
        omitted: Prefixes of payloads that the caller does not need. Such entries are returned empty, to save memory.

    Raises:
        CorruptWal: If a record is corrupt, or if a required segment or entry is missing.
        TornTail: If the last record is incomplete. Call wal_segment_writer.repair(), and then read the WAL again.
    """
    segments = select_segments(directory, after)
    contents = WalContents(segments, last_index=max(0, segments[0].index - 1), base_index=after)
    replay = LogReplay(contents, max(after, applied), omitted)
    crc: int | None = None
    for segment in segments:
        decoder = RecordDecoder(read_segment(segment.path), crc)
        _read_segment(decoder, segment, segment is segments[-1], replay)
        crc = decoder.crc
    replay.finish()
    contents.crc = crc or 0
    contents.tail_offset = decoder.offset
    return contents


def _read_segment(decoder: RecordDecoder, segment: Segment, last: bool, replay: LogReplay) -> None:
    offset = 0
    try:
        while record := decoder.next():
            replay.add_record(record.type, record.data)
            offset = record.end
    except BadRecord as error:
        if error.torn and last:
            raise TornTail(segment.path, error.offset, error.reason, replay.contents.last_index) from None
        raise CorruptWal(f"{segment.path}: corrupt record at offset {error.offset}: {error.reason}") from None
    except ValueError as contradiction:
        raise CorruptWal(f"{segment.path}: corrupt record at offset {offset}: {contradiction}") from None


class LogReplay:
    """Reconstructs the Raft log from WAL records, and stores the result in ``contents``.

    ``applied`` is the index of the last entry that was applied to the database.
    """

    def __init__(self, contents: WalContents, applied: int, omitted: tuple[bytes, ...] = ()) -> None:
        self.contents = contents
        self._omitted = omitted
        self._applied = applied
        self._terms: list[tuple[int, int]] = []  # first index and term of each run of entries with the same term
        self._discarded_to = 0  # the highest index that a snapshot record has discarded
        self._earlier: deque[Entry] = deque(maxlen=EARLIER_ENTRIES)
        self._before_commit = b""  # the encoding of the last hard state, up to its commit index

    def add_record(self, kind: int, data: bytes) -> None:
        """Add the next record.  Raises ValueError if the record contradicts an earlier record."""
        contents = self.contents
        if kind == RecordType.ENTRY:
            self._add_entry(data)
        elif kind == RecordType.STATE:
            self._add_hard_state(data)
        elif kind == RecordType.METADATA:
            if contents.metadata and contents.metadata != data:
                raise ValueError("the metadata differs from the previous segment's metadata")
            contents.metadata = data
        elif kind == RecordType.SNAPSHOT:
            self._add_snapshot(decode_snapshot_record(data))
        elif kind != RecordType.CRC:
            raise ValueError(f"unknown record type {kind}")

    def finish(self) -> None:
        """Complete and validate the reconstructed log. Call this method after the last record has been added.

        Raises CorruptWal if entries are missing from the log.
        """
        contents = self.contents
        for snapshot in contents.snapshots:
            if self._has_stale_entries_after(snapshot):
                self._restart_at(snapshot)
        last = contents.base_index + len(contents.entries)
        if contents.last_index > last:
            raise CorruptWal(f"{contents.segments[-1].path}: entries {last + 1} to {contents.last_index} are missing")
        contents.hard_state = with_min_term(contents.hard_state, contents.last_term)
        if self._earlier and self._earlier[-1].index == contents.base_index:
            contents.earlier = list(self._earlier)

    def _has_stale_entries_after(self, snapshot: SnapshotRecord) -> bool:
        """Return whether the entries after ``snapshot`` are stale entries that the caller may drop.

        Stale entries come from etcd. When an etcd follower installs a snapshot, the follower discards its Raft log but
        leaves the entries in its WAL files. Earlier pyetcd versions kept those entries when they imported such a WAL.

        If the result is False, the caller must keep the entries, because they may have been acknowledged to a client.
        """
        # Stale entries come directly after the snapshot, are uncommitted, and have a lower term than the snapshot.
        contents = self.contents
        return (
            bool(contents.entries)
            and contents.hard_state.commit <= snapshot.index == contents.base_index
            and contents.entries[-1].term < snapshot.term
        )

    def _add_hard_state(self, data: bytes) -> None:
        # Fast path: with one client, a hard state follows every entry, and only its commit index changes.
        contents, prefix = self.contents, self._before_commit
        term, vote, _ = contents.hard_state
        if prefix and data.startswith(prefix):
            commit, end = checked_varint(data, len(prefix))
            if end == len(data):
                contents.hard_state = HardState(term, vote, commit)
                return
        state = decode_hard_state(data)
        if state.term < term:
            raise ValueError(f"the term decreases from {term} to {state.term}")
        contents.hard_state = state
        self._before_commit = encode_hard_state(HardState(state.term, state.vote, 0))[:-1]

    def _add_entry(self, data: bytes) -> None:
        """Decode an entry record and add the entry to the log."""
        contents = self.contents
        term, index = contents.last_term, contents.last_index + 1
        # Fast path: nearly every entry has the next index and the same term as the previous entry. The encoding of such
        # an entry begins with the bytes in `prefix`.
        prefix = b"\x10" + varint(term) + b"\x18" + varint(index) + b'"'
        at = len(prefix)
        if data.startswith(prefix):
            size = varint(len(data) - at - (1 if len(data) - at < 129 else 2))
            if data.startswith(size, at) and len(data) - at < 16000:
                contents.last_index = index
                if index > contents.base_index - EARLIER_ENTRIES:
                    self._append(Entry(term, index, 0, data[at + len(size) :]))
                return
        entry = decode_entry(data)
        self._truncate(entry.index)
        previous = self._term_at(entry.index - 1)
        if entry.term < previous:
            raise ValueError(f"the term decreases from {previous} to {entry.term} at entry {entry.index}")
        if entry.term != previous:
            self._terms.append((entry.index, entry.term))
        contents.last_index, contents.last_term = entry.index, entry.term
        self._append(entry)

    def _truncate(self, index: int) -> None:
        """Discard the entry at ``index`` and all later entries, because a new entry with that index replaces them."""
        # The terms are not compared, because the new entry can have a higher or a lower term than the old entry.
        contents = self.contents
        del contents.entries[max(0, index - contents.base_index - 1) :]
        while self._earlier and self._earlier[-1].index >= index:
            self._earlier.pop()
        if index > contents.last_index + 1:  # the terms of the skipped entries are unknown
            self._terms.clear()
        while self._terms and self._terms[-1][0] >= index:
            self._terms.pop()

    def _append(self, entry: Entry) -> None:
        if self._omitted and not entry.type and entry.data.startswith(self._omitted):
            entry = Entry(entry.term, entry.index, entry.type, b"")
        contents = self.contents
        last = contents.base_index + len(contents.entries)
        if entry.index <= contents.base_index:
            if self._earlier and self._earlier[-1].index != entry.index - 1:
                self._earlier.clear()
            self._earlier.append(entry)
        elif entry.index == last + 1:
            contents.entries.append(entry)
        elif entry.index > self._discarded_to + 1:
            raise ValueError(f"the WAL has a gap: entry {entry.index} follows entry {last}")
        else:
            # The member crashed before it installed the snapshot and extended its earlier log.  The state has reached
            # the snapshot since then, so a later record discards this entry.
            self._discarded_to = max(self._discarded_to, entry.index)

    def _term_at(self, index: int) -> int:
        """Return the term of an entry, or 0 if the records read so far do not contain the entry."""
        if index <= self.contents.last_index:
            for first, term in reversed(self._terms):
                if first <= index:
                    return term
        return 0

    def _add_snapshot(self, snapshot: SnapshotRecord) -> None:
        """Process a snapshot record, and discard the log entries read so far if the snapshot has replaced them.

        A snapshot record has one of three causes:

        - The member flushed its own database (a checkpoint). The entries are kept.
        - The member installed a snapshot from a leader. That snapshot replaced the log, so the entries are discarded.
        - The member received a snapshot from a leader and wrote the record, but crashed before installing the snapshot.
          The record's index is then higher than the database's applied index. The entries are kept.
        """
        contents = self.contents
        contents.snapshots.append(snapshot)
        if self._term_at(snapshot.index) != snapshot.term:
            self._earlier.clear()  # The snapshot can replace these entries, so they may never have been committed.
        if snapshot.index > self._applied:
            return
        is_committed = snapshot.index <= contents.hard_state.commit
        if snapshot.index > contents.last_index or not (is_committed or self._term_at(snapshot.index) == snapshot.term):
            self._restart_at(snapshot)

    def _restart_at(self, snapshot: SnapshotRecord) -> None:
        contents = self.contents
        self._discarded_to = max(self._discarded_to, contents.last_index)
        contents.entries.clear()
        self._earlier.clear()
        if snapshot.index > contents.base_index:
            contents.base_index = self._applied
        contents.last_index, contents.last_term = snapshot.index, snapshot.term
        self._terms = [(snapshot.index + 1, snapshot.term)]


def decode_snapshot_record(data: bytes) -> SnapshotRecord:
    """Decode a walpb.Snapshot. Raises ValueError if the data is invalid."""
    index = term = 0
    conf_state = None
    for number, value in fields(data):
        if isinstance(value, bytes):
            conf_state = decode_conf_state(value)
        elif number == 1:
            index = value
        elif number == 2:
            term = value
    return SnapshotRecord(index, term, conf_state)
