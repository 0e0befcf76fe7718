"""Change files: a header, then blocks that each have a length and a checksum (docs/reference/archive-format.md).

A block holds about one second of changes. Files are merged by concatenating their blocks.
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Iterable, Iterator

from google.protobuf.message import DecodeError
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.backup_pb2 import ArchiveBlock
from pyetcd.pb.kv_pb2 import Event

from .errors import CorruptArchive

FILE_HEADER = b"pyetcd backup 1\n"
FRAME = struct.Struct(">II")
"""The size of the compressed block in bytes, and its CRC-32."""
LEVEL = 3  # zlib level; the output is 10% larger than with level 6 and takes half the time


Change = tuple[int, list[Event]]
"""A revision with its events, in the order of their sub revisions."""


def encode(block: ArchiveBlock) -> bytes:
    """Return the contents of a change file that holds one block."""
    packed = zlib.compress(block.SerializeToString(), LEVEL)
    return b"".join((FILE_HEADER, FRAME.pack(len(packed), zlib.crc32(packed)), packed))


def join(files: Iterable[bytes]) -> bytes:
    """Merge several change files into one file that has all of their blocks."""
    return FILE_HEADER + b"".join(each[len(FILE_HEADER) :] for each in files)


def decode(data: bytes, name: str) -> Iterator[ArchiveBlock]:
    """Yield the blocks of a change file. Raises CorruptArchive with the file's name."""
    if not data.startswith(FILE_HEADER):
        raise CorruptArchive(f"cannot read {name}: it is not a change file, or a later version of pyetcd wrote it")
    offset = len(FILE_HEADER)
    while offset < len(data):
        end = offset + FRAME.size
        size, checksum = FRAME.unpack(data[offset:end]) if end <= len(data) else (0, -1)
        packed = data[end : end + size]
        if zlib.crc32(packed) != checksum:
            raise CorruptArchive(f"{name} is corrupt at offset {offset}: truncated block or checksum mismatch")
        yield _decode_block(packed, name, offset)
        offset = end + size


def _decode_block(packed: bytes, name: str, offset: int) -> ArchiveBlock:
    try:
        return ArchiveBlock.FromString(zlib.decompress(packed))
    except (zlib.error, DecodeError) as problem:
        raise CorruptArchive(f"{name} is corrupt at offset {offset}: {problem}") from None


def iter_changes(block: ArchiveBlock, name: str) -> Iterator[Change]:
    """Yield every revision of a block, from first to last. Raises CorruptArchive."""
    expected, events = block.first, list[Event]()
    for event in rpc.WatchResponse.FromString(block.changes).events:
        revision = event.kv.mod_revision
        if events and revision != expected:
            yield expected, events
            expected, events = expected + 1, []
        if revision != expected:
            raise CorruptArchive(f"{name} is corrupt: expected revision {expected}, found revision {revision}")
        events.append(event)
    if events:
        yield expected, events
        expected += 1
    if expected != block.last + 1:
        raise CorruptArchive(
            f"{name} is corrupt: a block should end at revision {block.last}, but it ends at revision {expected - 1}"
        )
