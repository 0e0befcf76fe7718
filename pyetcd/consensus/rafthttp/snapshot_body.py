"""The body of a snapshot request: the raft message, then the database (docs/protocol/peers.md#snapshot-transfer)."""

from __future__ import annotations

from collections.abc import Callable

LARGEST_MESSAGE = 64 << 20
"""Bytes the message may have; the database may have any number."""

Write = Callable[[bytes], object]


def encode_snapshot_message(message: bytes) -> bytes:
    """Return the bytes that stand before the database in the body of a snapshot."""
    return len(message).to_bytes(8) + message


class SnapshotBody:
    """Takes the body of a snapshot request apart.

    ``begin`` is given the message once it is there, and returns what takes the blocks of the database.
    """

    def __init__(self, begin: Callable[[bytes], Write]) -> None:
        self._begin = begin
        self._write: Write | None = None
        self._message = bytearray()

    @property
    def missing(self) -> str:
        """Return what Go's reader says if the body ends now; empty when the message is complete."""
        if self._write is not None:
            return ""
        return "unexpected EOF" if self._message else "EOF"

    def feed(self, data: bytes) -> None:
        """Take a piece of the body; raises ValueError when the message at its head is too large."""
        if self._write is not None:
            self._write(data)
            return
        gathered = self._message
        gathered += data
        size = int.from_bytes(gathered[:8])
        if size > LARGEST_MESSAGE:
            raise ValueError("rafthttp: error limit exceeded")
        if len(gathered) >= 8 + size:
            self._write = self._begin(bytes(gathered[8 : 8 + size]))
            if len(gathered) > 8 + size:
                self._write(bytes(gathered[8 + size :]))
            gathered.clear()
