"""The format of a change file, which stores writes in a backup archive (see docs/reference/archive-format.md).

The file has a header, followed by blocks. Each block has a length and a checksum, and holds about one second of
changes. Files are merged by concatenating their blocks.
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Iterable, Iterator
from itertools import groupby
from operator import attrgetter, itemgetter
from typing import NamedTuple

from google.protobuf.message import DecodeError
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.backup_pb2 import ArchiveBlock
from pyetcd.pb.columns import bytes_column, integer_column
from pyetcd.pb.kv_pb2 import Event, KeyValue

from .errors import CorruptArchive
from .file_names import ChangeFile

FILE_HEADER = b"pyetcd backup 1\n"
FRAME = struct.Struct(">II")
"""The size of the compressed block in bytes, and its CRC-32."""
LEVEL = 3  # zlib level; the output is 10% larger than with level 6 and takes half the time


Change = tuple[int, list[Event]]
"""A revision with its events, in the order of their sub revisions."""


class Writes(NamedTuple):
    """The events of consecutive revisions. Each list has one item for each event."""

    revisions: list[int]
    types: list[int]
    key_values: list[bytes]


def encode(block: ArchiveBlock) -> bytes:
    """Return the contents of a change file that holds one block."""
    return FILE_HEADER + encode_frame(block.SerializeToString())


def encode_frame(data: bytes) -> bytes:
    """Compress ``data``, and return the compressed bytes preceded by their size and checksum."""
    packed = zlib.compress(data, LEVEL)
    return FRAME.pack(len(packed), zlib.crc32(packed)) + packed


def merge_files(files: Iterable[bytes]) -> bytes:
    """Merge several change files into one file that has all of their blocks."""
    return FILE_HEADER + b"".join(each[len(FILE_HEADER) :] for each in files)


class MergedFile:
    """A merged change file, from which the original files can be extracted.

    The constructor takes the same arguments and raises the same errors as ``decode_file``.
    """

    def __init__(self, data: bytes, file: ChangeFile, name: str) -> None:
        self.file = file
        self._data = data
        self._starts: dict[tuple[int, int], list[int]] = {}
        self._ends: dict[tuple[int, int], list[int]] = {}
        start = len(FILE_HEADER)
        for end, block in decode_file(data, file, name):
            self._starts.setdefault((block.first, block.marked_at[0]), []).append(start)
            self._ends.setdefault((block.last, block.marked_at[-1]), []).append(end)
            start = end

    def extract(self, original: ChangeFile) -> bytes | None:
        """Return the contents of ``original``, or None if that file was not merged into this file."""
        # A block can occur twice, because files can overlap after a failover.
        for start in reversed(self._starts.get((original.first, original.since), [])):
            for end in self._ends.get((original.last, original.until), []):
                if start < end:
                    return FILE_HEADER + self._data[start:end]
        return None


def iter_frames(data: bytes, header: bytes, name: str, start: int = 0) -> Iterator[tuple[int, bytes]]:
    """Check the blocks that follow ``header`` in ``data``, and yield ``(end_offset, compressed_bytes)`` for each block.

    Raises CorruptArchive if ``data`` does not begin with ``header``, or if a block is truncated or has a wrong
    checksum.

    ``name`` and ``start`` are used only in error messages. They are the file's name and the offset of ``data`` in the
    file.
    """
    if not data.startswith(header):
        raise CorruptArchive(
            f"{name} is corrupt, or a later version of pyetcd wrote it: the file has an unknown header. If a later "
            "version wrote the archive, upgrade pyetcd"
        )
    offset = len(header)
    while offset < len(data):
        end = offset + FRAME.size
        size, checksum = FRAME.unpack(data[offset:end]) if end <= len(data) else (0, -1)
        packed = data[end : end + size]
        if not size or len(packed) != size or zlib.crc32(packed) != checksum:
            raise CorruptArchive(f"{name} is corrupt at offset {start + offset}: truncated block or checksum mismatch")
        offset = end + size
        yield offset, packed


def decode_file(data: bytes, file: ChangeFile, name: str) -> Iterator[tuple[int, ArchiveBlock]]:
    """Decode the change file ``data``, and yield ``(end_offset, block)`` for each block.

    ``file`` is the parsed file name, which gives the expected revisions and end time. ``name`` is used in error
    messages.

    Raises CorruptArchive in these cases:

    - The file header is unknown, or a block is corrupt.
    - Revisions are missing between two blocks.
    - The blocks do not match ``file``, for example because the file was truncated between two blocks.
    """
    offset, reached, end_of_blocks = len(FILE_HEADER), file.first - 1, None
    for end, packed in iter_frames(data, FILE_HEADER, name):
        block = _parse_block(packed, name, offset)
        if block.first > reached + 1 or (end_of_blocks is None and block.first != file.first):
            raise CorruptArchive(f"{name} is corrupt: expected revision {reached + 1}, found revision {block.first}")
        offset, reached, end_of_blocks = end, max(reached, block.last), (block.last, *block.marked_at[-1:])
        yield end, block
    if end_of_blocks != (file.last, file.until):
        raise CorruptArchive(
            f"{name} is corrupt at offset {offset}: the last revision and timestamp in the file do not match the file "
            "name"
        )


def decode_block(data: bytes, name: str, offset: int) -> ArchiveBlock:
    """Decode the block that was read from a change file at ``offset``.

    Raises CorruptArchive if the block is truncated, has a wrong checksum or cannot be parsed.
    """
    _, packed = next(iter_frames(data, b"", name, offset), (0, b""))
    return _parse_block(packed, name, offset)


def _parse_block(packed: bytes, name: str, offset: int) -> ArchiveBlock:
    try:
        return ArchiveBlock.FromString(zlib.decompress(packed))
    except (zlib.error, DecodeError) as problem:
        raise CorruptArchive(f"{name} is corrupt at offset {offset}: {problem}") from None


def timestamped_changes(block: ArchiveBlock, name: str) -> Iterator[tuple[int, int, list[Event]]]:
    """Yield ``(revision, time, events)`` for each revision in a block. The time is when the backup received the events.

    Raises CorruptArchive if the events do not cover exactly the revisions ``block.first`` to ``block.last``, in order.
    """
    revisions, timestamps, arrived = list(block.arrived_revisions), list(block.arrived_at), 0
    for revision, events in iter_changes(block, name):
        while revisions[arrived] < revision:
            arrived += 1
        yield revision, timestamps[arrived], events


def iter_changes(block: ArchiveBlock, name: str) -> Iterator[Change]:
    """Return every revision of a block, from first to last.

    Raises CorruptArchive if the events do not cover exactly the revisions ``block.first`` to ``block.last``, in order.
    """
    events = rpc.WatchResponse.FromString(block.changes).events
    changes = [(revision, list(group)) for revision, group in groupby(events, attrgetter("kv.mod_revision"))]
    _check_revisions(changes, block, name)
    return iter(changes)


def read_writes(block: ArchiveBlock, name: str) -> Writes:
    """Return the events of a block, and leave their KeyValues encoded. Raises the same errors as ``iter_changes``."""
    events = bytes_column(block.changes, rpc.WatchResponse.EVENTS_FIELD_NUMBER)
    key_values = bytes_column(b"".join(events), Event.KV_FIELD_NUMBER)
    if len(key_values) != len(events):
        raise CorruptArchive(f"{name} is corrupt: found {len(key_values)} keys in {len(events)} events")
    revisions = integer_column(key_values, KeyValue.MOD_REVISION_FIELD_NUMBER)
    _check_revisions(groupby(revisions), block, name)
    return Writes(revisions, integer_column(events, Event.TYPE_FIELD_NUMBER), key_values)


def _check_revisions(groups: Iterable[tuple[int, object]], block: ArchiveBlock, name: str) -> None:
    expected = block.first - 1
    for expected, revision in enumerate(map(itemgetter(0), groups), block.first):
        if revision != expected:
            raise CorruptArchive(f"{name} is corrupt: expected revision {expected}, found revision {revision}")
    if expected != block.last:
        raise CorruptArchive(
            f"{name} is corrupt: the last revision in a block should be {block.last}, but is {expected}"
        )
