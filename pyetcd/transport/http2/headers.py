"""HPACK decoding for requests (RFC 7541), optimized for what gRPC clients send.

Decoding must take only a few microseconds, because the result cannot always be cached. A Go client that sets deadlines
adds a new ``grpc-timeout`` value to the HPACK dynamic table on every call, so its header blocks never repeat. A typical
block from such a client has seven indexed fields and a literal ``grpc-timeout`` field.

This module reads each block in one pass and copies only the strings that it returns. The hpack library provides the
static table, the Huffman state machine and the decoding of multi-byte integers.
"""

from __future__ import annotations

from collections import deque
from typing import Final

from hpack.exceptions import HPACKError
from hpack.hpack import decode_integer
from hpack.huffman_table import HUFFMAN_COMPLETE, HUFFMAN_EMIT_SYMBOL, HUFFMAN_FAIL, HUFFMAN_TABLE
from hpack.table import HeaderTable

from pyetcd.transport.http2.frames import ErrorCode, HTTP2ConnectionError

Field = tuple[bytes, bytes]

TABLE_SIZE: Final = 4096
"""The default SETTINGS_HEADER_TABLE_SIZE in bytes, and therefore the largest table that a client may request."""

_STATIC: Final[tuple[Field, ...]] = tuple(HeaderTable.STATIC_TABLE)
_MAX_INTEGER_BYTES: Final = 6


class _HuffmanSteps(dict[int, tuple[int, bytes, bool]]):
    """A lookup table for Huffman decoding, which decodes one input byte per lookup.

    A key is ``state << 8 | byte``, where ``state`` is the decoder's state and ``byte`` is the next input byte. A value
    is ``(next_state << 8, decoded_bytes, may_end)``. ``may_end`` is true if the string may end after the input byte.

    Entries are computed on demand from the hpack library's table, which decodes four bits per lookup. There are at most
    257 × 256 entries.
    """

    def __missing__(self, key: int) -> tuple[int, bytes, bool]:
        state, byte = key >> 8, key & 0xFF
        out = bytearray()
        flags = 0
        for nibble in (byte >> 4, byte & 0xF):
            state, flags, symbol = HUFFMAN_TABLE[(state << 4) + nibble]
            if flags & HUFFMAN_FAIL:
                raise HTTP2ConnectionError(ErrorCode.COMPRESSION_ERROR, "invalid Huffman code")
            if flags & HUFFMAN_EMIT_SYMBOL:
                out.append(symbol)
        step = self[key] = (state << 8, bytes(out), bool(flags & HUFFMAN_COMPLETE))
        return step


_STEPS: Final = _HuffmanSteps()


def unhuffman(data: bytes) -> bytes:
    """Decode a Huffman-coded string. Invalid codes or padding cause the connection error COMPRESSION_ERROR."""
    steps = _STEPS
    state = 0
    complete = True
    out = []
    for byte in data:
        state, symbols, complete = steps[state | byte]
        out.append(symbols)
    if not complete:
        raise HTTP2ConnectionError(ErrorCode.COMPRESSION_ERROR, "invalid Huffman padding")
    return b"".join(out)


class HuffmanString:
    """Decodes a Huffman-coded string incrementally."""

    __slots__ = ("_complete", "_out", "_state")

    def __init__(self) -> None:
        self._out: list[bytes] = []
        self._state = 0
        self._complete = True

    def feed(self, data: bytes) -> None:
        steps, out = _STEPS, []
        state, complete = self._state, self._complete
        for byte in data:
            state, symbols, complete = steps[state | byte]
            out.append(symbols)
        self._out.append(b"".join(out))
        self._state, self._complete = state, complete

    def end(self) -> bytes:
        """Return the decoded string. Invalid codes or padding cause the connection error COMPRESSION_ERROR."""
        if not self._complete:
            raise HTTP2ConnectionError(ErrorCode.COMPRESSION_ERROR, "invalid Huffman padding")
        return b"".join(self._out)


def _integer(block: bytes, position: int, prefix: int) -> tuple[int, int]:
    """Decode the multi-byte HPACK integer at ``position`` in ``block``, and return ``(value, end offset)``.

    The integer begins in the low ``prefix`` bits of the first byte. Those bits are all set, which means that more bytes
    follow (RFC 7541 §5.1).
    """
    window = block[position : position + _MAX_INTEGER_BYTES]
    try:
        number, consumed = decode_integer(window, prefix)
    except HPACKError as problem:
        raise HTTP2ConnectionError(ErrorCode.COMPRESSION_ERROR, "invalid integer") from problem
    return number, position + consumed


def _string(block: bytes, position: int) -> tuple[bytes, int]:
    length = block[position]
    huffman = length & 0x80
    length &= 0x7F
    if length == 0x7F:
        length, position = _integer(block, position, 7)
    else:
        position += 1
    end = position + length
    if end > len(block):
        raise HTTP2ConnectionError(ErrorCode.COMPRESSION_ERROR, "truncated string")
    value = block[position:end]
    return (unhuffman(value) if huffman else value), end


class HeaderDecoder:
    """The HPACK decoder for the requests of one connection, including its dynamic table."""

    __slots__ = ("_entries", "_max_size", "_size", "changes", "timeout")

    def __init__(self) -> None:
        self._entries: deque[Field] = deque()
        self._size = 0
        self._max_size = TABLE_SIZE
        self.changes = 0
        """The number of changes to the table. While it is constant, equal blocks contain equal headers."""
        self.timeout: bytes | None = None
        """The literal grpc-timeout of the last block. It is excluded from the fields, so that they can be cached."""

    def decode(self, block: bytes) -> tuple[Field, ...]:
        """Decode a header block and return its fields in order.

        A literal grpc-timeout field is left out of the result, and its value is stored in the attribute ``timeout``.
        That value differs on every call, and would make the result useless as a cache key. If the client sends
        grpc-timeout as a fully indexed field, the field stays in the result.

        A malformed block causes the connection error COMPRESSION_ERROR.
        """
        self.timeout = None
        try:
            return self._decode(block)
        except IndexError:
            raise HTTP2ConnectionError(
                ErrorCode.COMPRESSION_ERROR, "the header block is truncated or has an invalid HPACK table index"
            ) from None

    def _decode(self, block: bytes) -> tuple[Field, ...]:
        entries = self._entries
        fields: list[Field] = []
        size = len(block)
        position = 0
        while position < size and block[position] & 0xE0 == 0x20:
            position = self._resize(block, position)
        while position < size:
            byte = block[position]
            if byte & 0x80:
                if byte == 0xFF:
                    index, position = _integer(block, position, 7)
                else:
                    index = byte & 0x7F
                    position += 1
                if index > 61:
                    fields.append(entries[index - 62])
                elif index:
                    fields.append(_STATIC[index - 1])
                else:
                    raise IndexError
                continue
            if byte & 0x40:
                full, index = 6, byte & 0x3F
                position = self._literal(block, position, full, 0x3F, index, fields)
            elif byte & 0x20:
                raise HTTP2ConnectionError(
                    ErrorCode.COMPRESSION_ERROR, "an HPACK table size update is not at the start of the header block"
                )
            else:
                position = self._literal(block, position, 4, 0x0F, byte & 0x0F, fields)
        return tuple(fields)

    def _literal(self, block: bytes, position: int, prefix: int, mask: int, index: int, fields: list[Field]) -> int:
        """Decode the literal header field at ``position`` in ``block``, and return the offset at which the field ends.

        The field is appended to ``fields``, except that the value of grpc-timeout is stored in ``self.timeout``.

        The low bits of the field's first byte hold the table index of the header name (RFC 7541 §5.1 and §6.2).

        Args:
            prefix: The number of those low bits, 4 or 6. A field with 6 bits is also added to the dynamic table.
            mask: The value with all of those bits set, 15 or 63.
            index: The actual value of those bits. If it is 0, the name follows as a string. If all bits are set, the
                index continues in the next bytes.
        """
        if index == 0:
            name, position = _string(block, position + 1)
        else:
            if index == mask:
                index, position = _integer(block, position, prefix)
            else:
                position += 1
            name = (_STATIC[index - 1] if index <= 61 else self._entries[index - 62])[0]
        value, position = _string(block, position)
        if prefix == 6:
            self._insert((name, value))
        if name == b"grpc-timeout":
            self.timeout = value
        else:
            fields.append((name, value))
        return position

    def _insert(self, field: Field) -> None:
        """Add a field to the dynamic table, and evict the oldest fields until the new field fits.

        A field that is larger than the table empties the table (RFC 7541 §4.4).
        """
        self.changes += 1
        entries = self._entries
        size = len(field[0]) + len(field[1]) + 32
        self._size += size
        while self._size > self._max_size and entries:
            name, value = entries.pop()
            self._size -= len(name) + len(value) + 32
        if size > self._max_size:
            self._size = 0
        else:
            entries.appendleft(field)

    def _resize(self, block: bytes, position: int) -> int:
        """Resize the HPACK dynamic table according to the size update at ``position`` in ``block``.

        Return the offset just after the update. The update must precede all header fields in the block.
        """
        if block[position] == 0x3F:
            size, position = _integer(block, position, 5)
        else:
            size, position = block[position] & 0x1F, position + 1
        if size > TABLE_SIZE:
            raise HTTP2ConnectionError(
                ErrorCode.COMPRESSION_ERROR,
                f"the HPACK dynamic table size {size} exceeds SETTINGS_HEADER_TABLE_SIZE ({TABLE_SIZE})",
            )
        self.changes += 1
        self._max_size = size
        while self._size > size:
            name, value = self._entries.pop()
            self._size -= len(name) + len(value) + 32
        return position


def list_size(fields: tuple[Field, ...]) -> int:
    """Return the size of a header list as SETTINGS_MAX_HEADER_LIST_SIZE counts it."""
    return sum(len(name) + len(value) for name, value in fields) + 32 * len(fields)
