"""Splits a byte stream into blocks of exactly the sizes that a decoder requests."""

from __future__ import annotations

from collections.abc import Generator

Decoder = Generator[int, bytes, None]
"""A generator that yields a size and receives exactly that many bytes. It raises ValueError for invalid input."""


class ReadBuffer:
    """Buffers incoming bytes for a decoder, and delivers them in exactly the sizes that the decoder requests."""

    __slots__ = ("_arrived", "_pieces", "_send", "_wanted")

    def __init__(self, decoder: Decoder) -> None:
        self._send = decoder.send
        self._wanted = next(decoder)
        self._pieces: list[bytes] = []
        self._arrived = 0

    def feed(self, data: bytes) -> None:
        """Add received bytes to the buffer.

        Each time the buffer has as many bytes as the decoder has requested, pass those bytes to the decoder.
        """
        # To avoid repeated copying, join the buffered pieces only after the last needed piece has arrived.
        if self._pieces:
            self._pieces.append(data)
            self._arrived += len(data)
            if self._arrived < self._wanted:
                return
            data = b"".join(self._pieces)
            self._pieces.clear()
        at, end, wanted, send = 0, len(data), self._wanted, self._send
        while end - at >= wanted:
            upto = at + wanted
            wanted = send(data[at:upto])
            at = upto
        self._wanted = wanted
        if at < end:
            self._pieces.append(data[at:])
            self._arrived = end - at
