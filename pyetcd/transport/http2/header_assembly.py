"""Assembles a header block from HEADERS and CONTINUATION frames, which must be contiguous (RFC 9113 §6.10).

Like etcd, the server accepts 16 MiB of headers. Decoding that much Huffman-coded data at once would block the event
loop for a second. Long strings are therefore decoded frame by frame as they arrive, and are stored in the assembled
block without Huffman coding. The HPACK decoder then only has to copy those strings.
"""

from __future__ import annotations

from typing import Final

from pyetcd.pb.varint import varint
from pyetcd.transport.http2.frames import END_HEADERS, MIN_MAX_FRAME, ErrorCode, HTTP2ConnectionError
from pyetcd.transport.http2.headers import HuffmanString

MAX_CONTINUATIONS: Final = 128
"""The number of frames in one header block that may be smaller than the maximum frame size.

A well-behaved client fills all frames except the last.
"""

MAX_FIELDS: Final = 65_536

LONG: Final = 4096
"""Strings of at least this many bytes are decoded incrementally."""


class BlockAssembly:
    """Collects the fragments of one header block until its last CONTINUATION frame arrives.

    ``limit`` is the maximum size of a request's headers in bytes. To protect the server, this class closes the
    connection by raising HTTP2ConnectionError in three cases:

    - The block is larger than twice ``limit``.
    - The block has too many frames. Without this check, a client could send any number of empty frames.
    - The block has too many fields. This check is needed because a one-byte field can decode to a large header.

    Any other block is assembled, even if it exceeds ``limit``. method_lookup.py checks the exact limit later, and
    resets only the affected stream.
    """

    __slots__ = (
        "_fields", "_frames", "_limit", "_long", "_missing", "_parts", "_rest", "_size", "_strings",
        "flags", "self_dependent", "stream",
    )  # fmt: skip

    def __init__(self, stream: int, flags: int, fragment: bytes, limit: int, self_dependent: bool) -> None:
        self.stream = stream
        self.flags = flags
        self.self_dependent = self_dependent
        self._limit = limit
        self._frames = self._size = self._fields = 0
        self._parts: list[bytes] = []
        self._rest = b""  # the start of an incomplete field
        self._strings = 0  # the strings that remain in the current field
        self._missing = 0  # the bytes that remain in the current long string
        self._long: HuffmanString | None = None
        self._take(fragment)

    def add(self, stream: int, flags: int, fragment: bytes) -> bytes | None:
        """Add a fragment. Return the complete block if this was the last fragment."""
        if stream != self.stream:
            raise HTTP2ConnectionError(
                ErrorCode.PROTOCOL_ERROR,
                f"received a CONTINUATION frame for stream {stream} inside the header block of stream {self.stream}",
            )
        self._frames += 1
        self._take(fragment)
        if self._frames > MAX_CONTINUATIONS + self._size // MIN_MAX_FRAME:
            raise HTTP2ConnectionError(ErrorCode.ENHANCE_YOUR_CALM, "a header block is split into too many frames")
        if not flags & END_HEADERS:
            return None
        if self._missing:
            raise HTTP2ConnectionError(ErrorCode.COMPRESSION_ERROR, "truncated string")
        return b"".join((*self._parts, self._rest))

    def _take(self, fragment: bytes) -> None:
        self._size += len(fragment)
        if self._size > 2 * self._limit:
            raise HTTP2ConnectionError(ErrorCode.ENHANCE_YOUR_CALM, "header block too large")
        if self._missing:
            fragment = self._continue_string(fragment)
        block = self._rest + fragment
        at = start = 0
        try:
            while at < len(block):
                if not self._strings:
                    at = self._field(block, at)
                    continue
                size, body = _number(block, at, 7)
                if size >= LONG:
                    self._parts.append(block[start:at])
                    at = start = self._begin_long_string(block, at, size, body)
                elif body + size > len(block):
                    break
                else:
                    at = body + size
                self._strings -= 1
        except IndexError:
            pass  # an integer continues in the next fragment
        self._parts.append(block[start:at])
        self._rest = block[at:]

    def _field(self, block: bytes, at: int) -> int:
        """Parse the integer at the start of an HPACK field, and return the offset after that integer.

        The method also sets ``self._strings`` to the number of strings that follow the integer. The number is 2 for a
        name and a value, 1 for only a value, and otherwise 0.
        """
        byte = block[at]
        literal = byte & 0xE0 != 0x20 and byte < 0x80
        index, at = _number(block, at, 7 if byte & 0x80 else 6 if byte & 0x40 else 5 if byte & 0x20 else 4)
        self._strings = (1 if index else 2) if literal else 0
        self._fields += 1
        if self._fields > MAX_FIELDS:
            raise HTTP2ConnectionError(ErrorCode.ENHANCE_YOUR_CALM, "too many header fields")
        return at

    def _begin_long_string(self, block: bytes, at: int, size: int, body: int) -> int:
        """Start reading a long HPACK string, which may continue in later frames.

        Args:
            block: The bytes that are being parsed.
            at: The offset in ``block`` of the string's length prefix.
            size: The value of the length prefix, which is the size of the encoded string in bytes.
            body: The offset in ``block`` of the first byte after the length prefix.

        Returns:
            The offset just after the string, or ``len(block)`` if the string continues in the next frame.
        """
        if block[at] & 0x80:
            self._long = HuffmanString()
        else:
            self._parts.append(block[at:body])
        self._missing = size
        return len(block) - len(self._continue_string(block[body:]))

    def _continue_string(self, fragment: bytes) -> bytes:
        """Read the next part of an HPACK string literal that may span several frames.

        Return the bytes of ``fragment`` that follow the string, or no bytes if the string is still incomplete.
        """
        part, rest = fragment[: self._missing], fragment[self._missing :]
        self._missing -= len(part)
        if self._long is None:
            self._parts.append(part)
            return rest
        self._long.feed(part)
        if not self._missing:
            plain = self._long.end()
            self._parts += (b"\x7f", varint(len(plain) - 0x7F), plain)
            self._long = None
        return rest


def _number(block: bytes, at: int, prefix: int) -> tuple[int, int]:
    """Decode an HPACK integer (RFC 7541 §5.1), and return it with its end offset.

    Raises IndexError if the integer is incomplete.
    """
    full = (1 << prefix) - 1
    value = block[at] & full
    if value < full:
        return value, at + 1
    for shift in range(0, 35, 7):
        at += 1
        value += (block[at] & 0x7F) << shift
        if block[at] < 0x80:
            return value, at + 1
    raise HTTP2ConnectionError(ErrorCode.COMPRESSION_ERROR, "invalid integer")
