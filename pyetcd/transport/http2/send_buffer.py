"""Buffers the unsent part of a response, and compresses its messages.

gRPC sends a message's compressed length first, so the entire message must be compressed before any of it is sent.
Compression is slow (28 MB per second of CPU time). A message is therefore compressed a little at a time, so that other
calls and connections can run in between.
"""

from __future__ import annotations

import zlib
from collections import deque
from collections.abc import Iterator
from typing import Final

from pyetcd.base.response_pause import Pause
from pyetcd.transport.http2.frames import PREFIX

Piece = bytes | memoryview

COMPRESSION_SLICE: Final = 32 * 1024
"""The bytes compressed per slice, which takes 1 to 2 ms. Data up to this size is compressed immediately."""


class Traffic:
    """Counts the bytes of received and sent gRPC messages, for etcd_network_client_grpc_{received,sent}_bytes_total."""

    __slots__ = ("received", "sent")

    def __init__(self) -> None:
        self.received = 0
        self.sent = 0


class Compressor:
    """Compresses the queued response messages of one call incrementally.

    Attributes:
        buffered: The number of buffered bytes, both compressed and uncompressed. For a message that comes from an
            iterator (``add_lazily``), only the compressed bytes count.
        done: The compressed data that is ready to send. The caller removes the byte strings from this list.
    """

    __slots__ = ("_empty", "_engine", "_messages", "_packed", "_piece", "buffered", "done")

    def __init__(self) -> None:
        self._messages: deque[tuple[Iterator[bytes], bool]] = deque()
        self._engine = zlib.compressobj(wbits=31)
        self._packed: list[bytes] = []
        self._piece = memoryview(b"")
        self._empty = True
        self.done: list[bytes] = []
        self.buffered = 0

    def __bool__(self) -> bool:
        return bool(self._messages)

    def add(self, body: bytes) -> None:
        self._messages.append((iter((body,)), True))
        self.buffered += len(body)

    def add_lazily(self, pieces: Iterator[bytes]) -> None:
        """Queue one message for compression. The iterator ``pieces`` yields the parts of the message on demand."""
        self._messages.append((pieces, False))

    def step(self) -> Pause | None:
        """Compress up to COMPRESSION_SLICE more bytes of the first queued message, or until it pauses."""
        pieces, counted = self._messages[0]
        left = COMPRESSION_SLICE
        while left > 0:
            if not self._piece:
                piece = next(pieces, None)
                if piece is None:
                    self._finish()
                    return None
                if isinstance(piece, Pause):
                    return piece
                self._piece = memoryview(piece)
                continue
            part, self._piece = self._piece[:left], self._piece[left:]
            left -= len(part)
            self._empty = False
            self._pack(self._engine.compress(part))
            if counted:
                self.buffered -= len(part)
        return None

    def _pack(self, packed: bytes) -> None:
        if packed:
            self._packed.append(packed)
            self.buffered += len(packed)

    def _finish(self) -> None:
        """Finish compressing the first queued message, and move it to ``done``.

        As in gRPC-Go, an empty message is never compressed.
        """
        self._messages.popleft()
        if not self._empty:
            self._pack(self._engine.flush())
        size = sum(map(len, self._packed))
        self.buffered += PREFIX.size
        self.done += (PREFIX.pack(0 if self._empty else 1, size), *self._packed)
        self._packed, self._empty = [], True
        self._engine = zlib.compressobj(wbits=31)


class LazyBody:
    """A message body that is read from an iterator while it is sent. ``left`` is the number of unread bytes."""

    __slots__ = ("_pieces", "left")

    def __init__(self, size: int, pieces: Iterator[bytes]) -> None:
        self.left = size
        self._pieces = pieces

    def read(self) -> bytes:
        piece = next(self._pieces, None)
        if piece is None or len(piece) > self.left:
            raise ValueError("the length of a streamed response does not match its declared length")
        self.left -= len(piece)
        return piece


class SendBuffer:
    """Stores the part of a call's response that has not been sent yet.

    The items of ``chunks`` are sent first. Next comes any data that still has to be compressed by ``compressor``.
    The trailers are sent last.
    """

    __slots__ = ("buffered", "chunks", "compressor", "offset", "pause", "trailers")

    def __init__(self) -> None:
        self.chunks: deque[bytes | LazyBody] = deque()
        self.offset = 0
        """The bytes of the first chunk that have been sent."""
        self.buffered = 0
        """The buffered bytes that count against the memory limit. The pieces of a large lazy source are not counted."""
        self.compressor: Compressor | None = None
        self.pause: Pause | None = None
        """Set while the source of the response waits for the disk."""
        self.trailers: bytes | None = None

    def __bool__(self) -> bool:
        return bool(self.chunks) or self.compressor is not None

    def get_compressor(self) -> Compressor:
        """Return the compressor, creating it if necessary."""
        if self.compressor is None:
            self.compressor = Compressor()
        return self.compressor

    def compress(self) -> int:
        """Compress up to COMPRESSION_SLICE more bytes.

        Return the number of bytes by which the buffered data has grown. The result is negative if the data has shrunk.
        """
        compressor = self.compressor
        assert compressor is not None
        before = compressor.buffered
        self.pause = compressor.step()
        more = compressor.buffered - before
        self.chunks += compressor.done
        compressor.buffered -= sum(map(len, compressor.done))
        compressor.done = []
        if not compressor:
            self.compressor = None
        return more

    def take(self, limit: int) -> list[Piece]:
        """Remove and return up to ``limit`` bytes from the front of the buffer, as a list of byte strings and views.

        Raises ValueError if the response comes from an iterator that yields more or fewer bytes than the declared size.
        """
        parts: list[Piece] = []
        chunks = self.chunks
        while limit and chunks and self.pause is None:
            chunk = chunks[0]
            if isinstance(chunk, LazyBody):
                piece = chunk.read()
                if not chunk.left:
                    chunks.popleft()
                if isinstance(piece, Pause):
                    self.pause = piece
                elif piece:
                    chunks.appendleft(piece)
                continue
            left = len(chunk) - self.offset
            if left <= limit:
                parts.append(memoryview(chunk)[self.offset :] if self.offset else chunk)
                chunks.popleft()
                self.offset = 0
                limit -= left
            else:
                parts.append(memoryview(chunk)[self.offset : self.offset + limit])
                self.offset += limit
                limit = 0
        return parts
