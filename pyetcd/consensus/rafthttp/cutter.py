"""Cuts what arrives into the pieces a decoder asks for, wherever the network has cut it."""

from __future__ import annotations

from collections.abc import Generator

Decoder = Generator[int, bytes, None]
"""Yields how many bytes it wants next, and is sent exactly these.  ValueError: the bytes are no message."""


class Cutter:
    """The bytes of a stream, cut into what its decoder wants next."""

    __slots__ = ("_arrived", "_pieces", "_send", "_wanted")

    def __init__(self, decoder: Decoder) -> None:
        self._send = decoder.send
        self._wanted = next(decoder)
        self._pieces: list[bytes] = []
        self._arrived = 0

    def feed(self, data: bytes) -> None:
        """Give the decoder every piece that is complete now; a large one is joined only once."""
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
