"""The body of a snapshot request: the Raft message, then the database (docs/protocol/peers.md#snapshot-transfer)."""

from __future__ import annotations

from collections.abc import Callable

LARGEST_MESSAGE = 64 << 20
"""The maximum size of the message in bytes. The database has no size limit."""

Write = Callable[[bytes], object]


def encode_snapshot_message(message: bytes) -> bytes:
    """Return the bytes that precede the database in the body of a snapshot request."""
    return len(message).to_bytes(8) + message


class SnapshotBody:
    """Parses the body of a snapshot request, which consists of a Raft message followed by the database.

    Once the Raft message is complete, the parser passes it to the callback ``begin``, which returns a write function.
    The parser then passes each block of the database to that function.
    """

    def __init__(self, begin: Callable[[bytes], Write]) -> None:
        self._begin = begin
        self._write: Write | None = None
        self._message = bytearray()

    @property
    def eof_error(self) -> str:
        """The error text to report if the request body ends now, or "" if the Raft message in the body is complete.

        As in etcd, the text is "EOF" or "unexpected EOF".
        """
        if self._write is not None:
            return ""
        return "unexpected EOF" if self._message else "EOF"

    def feed(self, data: bytes) -> None:
        """Process the next bytes of the request body.

        The body starts with a Raft message. Raises ValueError if that message is too large.
        """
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
