"""Encodes and decodes the records of etcd's WAL (docs/protocol/files.md#log-records). This module does no I/O.

A record has three parts:

1. An eight-byte little-endian length field. The low 56 bits contain the size of the message. If the record has padding,
   the top byte is 0x80 plus the number of padding bytes.
2. A protobuf message with the fields ``type`` (1), ``crc`` (2) and ``data`` (3). ``crc`` is a rolling CRC-32C over the
   data of all records since the start of the WAL, across segments.
3. Zero bytes that pad the record to a multiple of eight bytes.

Because of the padding, a length field never spans two disk sectors. If a power loss interrupts a write, a length field
is therefore either complete or all zeros.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from enum import IntEnum
from itertools import pairwise
from typing import Final, NamedTuple

import google_crc32c

from pyetcd.consensus.raft.wal_records import Entry, HardState, encode_entry, encode_hard_state
from pyetcd.pb.varint import LOW14, VARINTS, checked_varint, fields, varint
from pyetcd.storage.wal_segment_reader import Bytes

extend_crc: Final[Callable[[int, bytes], int]] = google_crc32c.extend


class RecordType(IntEnum):
    """The kind of data in a record."""

    METADATA = 1
    ENTRY = 2
    STATE = 3
    CRC = 4
    SNAPSHOT = 5


class WalRecord(NamedTuple):
    """A decoded WAL record. ``end`` is the offset of the next record."""

    type: int
    crc: int
    data: bytes
    end: int


def length_field(size: int) -> bytes:
    """Encode the eight-byte length field that precedes a record of ``size`` bytes."""
    pad = -size & 7
    return (size | (0x80 | pad) << 56 if pad else size).to_bytes(8, "little")


# Precomputed for common sizes. With these tables, 50 entries are encoded in 31 µs and decoded in 79 µs. With record()
# and the slow path of next(), they take 94 µs and 138 µs (`make micro`).
_COMMON: Final = 4096
_ENTRY_HEADS: Final = [length_field(size) + b"\x08\x02\x10" for size in range(_COMMON)]
_STATE_HEADS: Final = [length_field(size) + b"\x08\x03\x10" for size in range(64)]
_KINDS_AND_SIZES: Final = {
    heads[size]: (kind, size)
    for kind, heads in ((RecordType.ENTRY.value, _ENTRY_HEADS), (RecordType.STATE.value, _STATE_HEADS))
    for size in range(11, len(heads))
}
_PADS: Final = [bytes(-size & 7) for size in range(8)]


class RecordEncoder:
    """Encodes WAL records. The output depends only on the arguments and on the rolling checksum ``crc``."""

    __slots__ = ("_after_index", "_before_commit", "_head", "_high", "_term", "_voted", "crc")

    def __init__(self, crc: int = 0) -> None:
        self.crc = crc
        # The bytes that consecutive entries share, for this term and for these high bits of the index.
        self._term = self._high = -1
        self._head = self._after_index = b""
        # The bytes that consecutive hard states share, for this term and vote.
        self._voted = (-1, -1)
        self._before_commit = b""

    def record(self, kind: RecordType, data: bytes = b"") -> bytes:
        """Encode one record, including its length field and its padding."""
        return b"".join(self._pieces(kind, b"", data))

    def _pieces(self, kind: RecordType, head: bytes, data: bytes) -> list[bytes]:
        """Encode the record of ``head + data`` as several byte strings, without copying ``data``."""
        self.crc = crc = extend_crc(extend_crc(self.crc, head), data)
        message = b"\x08" + varint(kind) + b"\x10" + varint(crc)
        if head or data:
            message += b"\x1a" + varint(len(head) + len(data)) + head
        size = len(message) + len(data)
        return [length_field(size) + message, data, _PADS[size & 7]]

    def entries(self, entries: Iterable[Entry], out: list[bytes]) -> None:
        """Encode one record per entry, and append the resulting byte strings to ``out``.

        The concatenated result is the same as from calling record() for each entry, but this method is faster.
        """
        crc = self.crc
        heads, pads, low, small = _ENTRY_HEADS, _PADS, LOW14, VARINTS
        term, high, head, after_index = self._term, self._high, self._head, self._after_index
        for entry in entries:
            data, index = entry.data, entry.index
            size = len(data)
            if entry.type or not 0 < size < _COMMON:
                self.crc = crc
                fields_before = encode_entry(Entry(entry.term, index, entry.type, b""))
                out += self._pieces(RecordType.ENTRY, fields_before + (b'"' + varint(size) if size else b""), data)
                crc = self.crc
                continue
            if entry.term != term or index >> 14 != high:
                self._term = term = entry.term
                self._high = high = index >> 14
                self._head = head = b"\x10" + varint(term) + b"\x18"
                self._after_index = after_index = (varint(high) if high else b"") + b'"'
            body = b"".join((head, low[index & 16383] if high else varint(index), after_index, small[size], data))
            crc = extend_crc(crc, body)
            code = low[crc & 16383] + low[crc >> 14 & 16383] + small[crc >> 28] if crc >> 28 else varint(crc)
            size = len(body)
            length = small[size] if size < _COMMON else varint(size)
            size += 4 + len(code) + len(length)
            record_head = heads[size] if size < _COMMON else length_field(size) + b"\x08\x02\x10"
            out.append(b"".join((record_head, code, b"\x1a", length, body, pads[size & 7])))
        self.crc = crc

    def hard_state(self, term: int, vote: int, commit: int) -> bytes:
        """Encode a WAL record for the Raft hard state. This is a faster equivalent of calling ``record()``."""
        if (term, vote) != self._voted:
            self._voted = term, vote
            self._before_commit = encode_hard_state(HardState(term, vote, 0))[:-1]
        body = self._before_commit + varint(commit)
        self.crc = crc = extend_crc(self.crc, body)
        code = LOW14[crc & 16383] + LOW14[crc >> 14 & 16383] + VARINTS[crc >> 28] if crc >> 28 else varint(crc)
        size = 5 + len(code) + len(body)
        return b"".join((_STATE_HEADS[size], code, b"\x1a", VARINTS[len(body)], body, _PADS[size & 7]))


class BadRecord(Exception):
    """The record at ``offset`` is invalid.

    ``torn`` is true if the record looks like a write that was interrupted by a power loss.
    """

    def __init__(self, offset: int, reason: str, torn: bool) -> None:
        super().__init__(reason)
        self.offset = offset
        self.reason = reason
        self.torn = torn


_SECTOR: Final = 512


class RecordDecoder:
    """Reads the records in ``data``, the contents of one WAL segment, and verifies their rolling checksum.

    ``crc`` is the rolling checksum at the end of the previous segment. If ``crc`` is None, the initial checksum is
    taken from this segment's first record.

    The decoder raises :class:`BadRecord` if a record is truncated, is malformed or has a wrong checksum.
    """

    __slots__ = ("crc", "data", "offset")

    def __init__(self, data: Bytes, crc: int | None = None) -> None:
        self.data = data
        self.crc = crc
        self.offset = 0

    def next(self) -> WalRecord | None:
        """Return the WAL record at ``self.offset``, and advance to the next record.

        Return None if the decoder has reached the end of the file or the file's zero-filled, preallocated space.
        """
        data, offset = self.data, self.offset
        if offset and (record := self._decode_fast(data, offset)):
            return record
        field = int.from_bytes(data[offset : offset + 8], "little")
        if offset >= len(data) or (field == 0 and offset + 8 <= len(data)):
            return None
        size = field & 0x00FFFFFFFFFFFFFF
        pad = field >> 56 & 7 if field >> 63 else 0
        start, end = offset + 8, offset + 8 + size + pad
        if data[offset:start] != length_field(size):
            raise self._bad(offset, end, "malformed record length")
        if end > len(data):
            raise self._bad(offset, end, f"record of {size} bytes extends past the end of the file")
        record = self._decode_and_verify(offset, start, start + size, end)
        self.offset = end
        return record

    def _decode_fast(self, data: Bytes, offset: int) -> WalRecord | None:
        """Try to decode the WAL record at ``offset`` on a fast path, which handles hard states and typical entries.

        The fast path exists because a restart reads hundreds of thousands of entries. Return None if the fast path does
        not apply. The record may still be valid in that case, and the caller must decode it on the general path.
        """
        kind, size = _KINDS_AND_SIZES.get(data[offset : offset + 11], (0, 0))
        start = offset + 8
        end = start + size + (-size & 7)
        if self.crc is None or not kind or end > len(data):
            return None
        at = start + 10 if data[start + 9] < 128 else start + 11
        body = data[at : start + size]
        crc = extend_crc(self.crc, body)
        low, small = LOW14, VARINTS
        code = low[crc & 16383] + low[crc >> 14 & 16383] + small[crc >> 28] + b"\x1a" + small[len(body)]
        if data[start + 3 : at] != code:
            return None
        self.crc = crc
        self.offset = end
        return WalRecord(kind, crc, body, end)

    def _decode_and_verify(self, offset: int, start: int, stop: int, end: int) -> WalRecord:
        try:
            kind, crc, body = _decode_message(self.data[start:stop])
        except ValueError as error:
            raise self._bad(offset, end, str(error)) from None
        if offset == 0 and kind != RecordType.CRC:
            raise self._bad(offset, end, "the segment does not begin with a checksum record")
        if kind == RecordType.CRC:
            if self.crc is not None and crc != self.crc:
                raise self._bad(
                    offset,
                    end,
                    f"the stored checksum is {crc:08x}, but the checksum of the preceding records is {self.crc:08x}",
                )
            self.crc = crc
        else:
            computed = extend_crc(self.crc or 0, body)
            if computed != crc:
                raise self._bad(offset, end, f"checksum mismatch: {crc:08x} recorded, {computed:08x} computed")
            self.crc = computed
        return WalRecord(kind, crc, body, end)

    def _bad(self, offset: int, end: int, reason: str) -> BadRecord:
        return BadRecord(offset, reason, self._is_torn(offset + 8, end))

    def _is_torn(self, start: int, end: int) -> bool:
        """Return whether an unreadable record may be the result of an interrupted write (a torn record).

        ``start`` is the offset just after the record's length field, and ``end`` is the offset of the record's end.

        A torn record shows at least one of these signs. etcd looks only for the first two.

        - The part of the record in one disk sector consists only of zeros.
        - The file ends inside the record.
        - The last byte of the record's protobuf message is zero, and so is the rest of the file. A complete message
          can also end in a zero byte, for example a hard state whose commit index is 0. If such a message is corrupt
          and is the last record of the file, it is also treated as torn.
        """
        data = self.data
        edges = [start, *range((start // _SECTOR + 1) * _SECTOR, min(end, len(data)), _SECTOR), min(end, len(data))]
        missing = [a for a, b in pairwise(edges) if a < b and data[a:b] == bytes(b - a)]
        pad = int.from_bytes(data[start - 8 : start], "little") >> 56 & 7
        tail = max(start, end - pad - 1)
        if missing:
            limit = missing[0]
        elif end > len(data) or data[tail:] == bytes(len(data) - tail):
            limit = len(data)
        else:
            return False
        if confirmed_end(data, start - 8):  # anything that resembles a record inside this record is a client's data
            return True
        # If a well-formed record begins inside this record, before any all-zero sector, then the length field is
        # corrupt and the record is not torn. etcd does not make this check.
        return not any(next(find_records(data, start, limit, kind), None) for kind in RecordType)


def confirmed_end(data: Bytes, offset: int) -> int:
    """Return the end of the record at ``offset`` if its length field agrees with its message's own length, or else 0.

    Only the first bytes of the record need to be intact.
    """
    head = data[offset : offset + 32]
    if head[8:9] != b"\x08" or head[10:11] != b"\x10":
        return 0
    try:
        at = checked_varint(head, 11)[1]
        if head[at : at + 1] != b"\x1a":
            return 0
        size, at = checked_varint(head, at + 1)
    except ValueError:
        return 0
    size += at - 8
    return offset + 8 + size + (-size & 7) if size < 1 << 56 and head[:8] == length_field(size) else 0


def surviving_records(data: bytes) -> Iterator[WalRecord]:
    """Yield the well-formed records in ``data``, a part of a segment that begins with an unreadable record.

    A client's value can resemble records. The function therefore steps over each record for as long as the record
    boundaries are known, and searches only the remaining bytes.
    """
    offset = 0
    while end := confirmed_end(data, offset):
        if record := _try_decode_record(data, offset + 8):
            yield record
        offset = end
    found = [each for kind in RecordType for each in find_records(data, offset, len(data), kind)]
    crc = 0
    for match in sorted(found, key=lambda each: each.end):
        # A real record continues the checksum of the preceding record, or is followed by a length field or by zeros.
        end = match.end + (-match.end & 7)
        following = data[end : end + 8].ljust(8, b"\0")
        size = int.from_bytes(following[:4], "little")
        if extend_crc(crc, match.data) == match.crc or following == length_field(size):
            yield match
        crc = match.crc & 0xFFFFFFFF


def find_records(data: Bytes, start: int, limit: int, kind: RecordType) -> Iterator[WalRecord]:
    """Yield each well-formed WAL record of type ``kind`` that begins in ``data[start:limit]``.

    The search considers only offsets that are multiples of eight. The function does not verify checksums, because that
    would require all preceding records to be readable.
    """
    at = data.find(b"\x08%c\x10" % kind, start, limit)
    while at >= 0:
        if at % 8 == 0 and at >= start + 8 and (record := _try_decode_record(data, at)):
            yield record
        at = data.find(b"\x08%c\x10" % kind, at + 1, limit)


def _try_decode_record(data: Bytes, message: int) -> WalRecord | None:
    size = int.from_bytes(data[message - 8 : message], "little") & 0x00FFFFFFFFFFFFFF
    end = message + size
    if end > len(data) or data[message - 8 : message] != length_field(size):
        return None
    try:
        return WalRecord(*_decode_message(data[message:end]), end)
    except ValueError:
        return None


def _decode_message(data: bytes) -> tuple[int, int, bytes]:
    """Return the type, CRC and data of a record message. Raises ValueError if the message is invalid."""
    if data[:1] == b"\x08" and data[2:3] == b"\x10":
        crc, offset = checked_varint(data, 3)
        if offset == len(data):
            return data[1], crc, b""
        if data[offset] == 0x1A:
            size, offset = checked_varint(data, offset + 1)
            if offset + size == len(data):
                return data[1], crc, data[offset:]
    found: dict[int, int | bytes] = dict(fields(data))
    kind, crc_field, body = found.get(1), found.get(2, 0), found.get(3, b"")
    if not isinstance(kind, int) or not isinstance(crc_field, int) or not isinstance(body, bytes):
        raise ValueError("not a valid WAL record")
    return kind, crc_field, body
