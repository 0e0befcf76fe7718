"""Key indexes, which list the changes in a snapshot or a change file without the values.

An index lets a reader find the changes to a key without decompressing the indexed file. An index is derived data. A
reader that finds no usable index reads the indexed file instead (docs/reference/archive-format.md#key-indexes).
"""

from __future__ import annotations

import json
import struct
import zlib
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import NamedTuple

from pyetcd.pb.backup_pb2 import ArchiveBlock
from pyetcd.pb.kv_pb2 import Event, KeyValue

from .archive import Archive
from .change_file_format import FILE_HEADER, decode_block, decode_file, encode_frame, iter_frames, timestamped_changes
from .errors import ArchiveFileMissing, CorruptArchive
from .file_names import BaseSnapshot, ChangeFile, parse_name

INDEX_PREFIX = "keys_"
INDEX_HEADER = b"pyetcd keys 1\n"
DELETED = -1
"""The special value size with which an index marks a deletion."""
SEPARATOR = b"\0"
COLUMNS = 4

RowReader = Callable[[Path], Iterable[tuple[bool, KeyValue]]]
"""A function that reads the changes in a snapshot file, each as a deletion flag and a key-value pair."""
IndexEntry = tuple[bytes, int, int, int, int]
"""A change in an index: the key, the revision, the arrival time or 0, the value's size and the value's CRC-32."""


class KeySelector(NamedTuple):
    """Selects one key, or all keys with a prefix."""

    key: bytes = b""
    is_prefix: bool = True

    def matches(self, key: bytes) -> bool:
        return key.startswith(self.key) if self.is_prefix else key == self.key


class KeyIndex:
    """The index of one archive file, which lists the file's changes in order.

    The index is stored in columns: one sequence has the keys, another has the revisions, and so on. A change has the
    same position in every sequence.

    ``data`` is the contents of an index file, and ``path`` is the file's location for error messages. The constructor
    raises CorruptArchive if ``data`` has a wrong header, checksum or number of blocks.
    """

    def __init__(self, data: bytes, path: str) -> None:
        frames = [packed for _, packed in iter_frames(data, INDEX_HEADER, path)]
        if len(frames) != 3:
            raise CorruptArchive(f"{path} is corrupt: expected 3 blocks, found {len(frames)}")
        self.data = data
        self._description, self._keys, self._numbers = frames

    @cached_property
    def _fields(self) -> tuple[str, int, list[int], list[int]]:
        fields = json.loads(zlib.decompress(self._description))
        return fields["name"], fields["size"], fields["last_revisions"], fields["ends"]

    def describes(self, name: str, size: int) -> bool:
        """Return whether this key index was built for the file with the given name and size."""
        return self._fields[:2] == (name, size)

    def keys(self) -> list[bytes]:
        joined = zlib.decompress(self._keys)
        keys = joined.split(SEPARATOR)[1:-1]
        return [_unescape(key) for key in keys] if b"\1" in joined else keys

    def find(self, selector: KeySelector) -> list[int]:
        """Find the changes whose keys match ``selector``, and return their positions in this index."""
        joined = zlib.decompress(self._keys)
        wanted = SEPARATOR + _escape(selector.key) + (b"" if selector.is_prefix else SEPARATOR)
        found, position, offset = [], 0, 0
        match = joined.find(wanted)
        while 0 <= match < len(joined) - 1:
            position += joined.count(SEPARATOR, offset, match)
            found.append(position)
            offset, match = match, joined.find(wanted, match + 1)
        return found

    @cached_property
    def _columns(self) -> list[Sequence[int]]:
        numbers = memoryview(zlib.decompress(self._numbers)).cast("q")  # All supported platforms are little-endian.
        count = len(numbers) // COLUMNS
        return [numbers[at * count : (at + 1) * count] for at in range(COLUMNS)]

    @property
    def revisions(self) -> Sequence[int]:
        return self._columns[0]

    @property
    def timestamps(self) -> Sequence[int]:
        return self._columns[1]

    @property
    def sizes(self) -> Sequence[int]:
        return self._columns[2]

    @property
    def checksums(self) -> Sequence[int]:
        return self._columns[3]

    def positions(self, first: int, last: int) -> slice:
        """Return the slice of this index that holds the changes of revisions ``first`` to ``last``, inclusive."""
        return slice(bisect_left(self.revisions, first), bisect_right(self.revisions, last))

    def read_blocks(self, archive: Archive, revisions: Iterable[int]) -> Iterator[ArchiveBlock]:
        """Read only the blocks of the change file that contain these revisions.

        Raises the same errors as ``Archive.read_blocks``.
        """
        name, _, last_revisions, ends = self._fields
        file = parse_name(name)
        assert isinstance(file, ChangeFile)
        for number in sorted({bisect_left(last_revisions, revision) for revision in revisions}):
            start = ends[number - 1] if number else len(FILE_HEADER)
            data = archive.read_range(file, start, ends[number] - start)
            block = decode_block(data, archive.path_of(name), start)
            if block.last != last_revisions[number]:
                raise CorruptArchive(
                    f"{archive.path_of(name)} is corrupt at offset {start}: the block ends at revision "
                    f"{block.last}, but the file's key index says {last_revisions[number]}"
                )
            yield block


def index_name(file: BaseSnapshot | ChangeFile) -> str:
    return INDEX_PREFIX + file.name


def read_index(archive: Archive, file: BaseSnapshot | ChangeFile) -> KeyIndex | None:
    """Return the stored index of a file, or None if the archive has no usable index for the file.

    Raises OSError if the index exists but cannot be read.
    """
    name = index_name(file)
    if name in archive.sizes:
        with suppress(CorruptArchive, ArchiveFileMissing):
            index = KeyIndex(archive.storage.read(name), archive.path_of(name))
            return index if index.describes(file.name, archive.sizes[file.name]) else None
    return None


def build_index(archive: Archive, file: BaseSnapshot | ChangeFile, read_rows: RowReader) -> KeyIndex:
    """Read an entire archive file, which is a snapshot or a change file, and return the index of its keys.

    ``read_rows`` is used only for a snapshot. That function yields each put and delete that the snapshot's database
    stores. Raises the same errors as ``Archive.read_blocks``.
    """
    path, entries, block_ends = archive.path_of(file.name), list[IndexEntry](), list[tuple[int, int]]()
    if isinstance(file, BaseSnapshot):
        with archive.open_snapshot(file) as snapshot:
            entries += (index_entry(is_delete, kv, 0) for is_delete, kv in read_rows(snapshot))
    else:
        known = 0  # The blocks of a merged file can overlap.
        for end, block in decode_file(archive.read_changes(file), file, path):
            for revision, timestamp, events in timestamped_changes(block, path):
                if revision > known:
                    entries += (index_entry(each.type == Event.DELETE, each.kv, timestamp) for each in events)
            known = max(known, block.last)
            block_ends.append((known, end))
    return KeyIndex(encode_index(file.name, archive.sizes[file.name], entries, block_ends), path)


def index_entry(is_delete: bool, kv: KeyValue, timestamp: int) -> IndexEntry:
    value = kv.value
    return kv.key, kv.mod_revision, timestamp, DELETED if is_delete else len(value), zlib.crc32(value)


def encode_index(name: str, size: int, entries: Sequence[IndexEntry], block_ends: Sequence[tuple[int, int]]) -> bytes:
    """Return the contents of the index file for one archive file.

    Args:
        name: The name of the archive file.
        size: The size of the archive file in bytes.
        entries: The changes in the archive file.
        block_ends: A pair (last revision, end offset) for each block of a change file. Empty for a snapshot.
    """
    description = {
        "name": name,
        "size": size,
        "last_revisions": [last for last, _ in block_ends],
        "ends": [end for _, end in block_ends],
    }
    keys = SEPARATOR.join([b"", *(_escape(each[0]) for each in entries), b""])
    columns = list(zip(*entries, strict=True))[1:]
    numbers = b"".join(struct.pack(f"<{len(column)}q", *column) for column in columns)
    return INDEX_HEADER + b"".join(map(encode_frame, (json.dumps(description).encode(), keys, numbers)))


def _escape(key: bytes) -> bytes:
    return key.replace(b"\1", b"\1\3").replace(b"\0", b"\1\2")


def _unescape(key: bytes) -> bytes:
    return key.replace(b"\1\2", b"\0").replace(b"\1\3", b"\1")
