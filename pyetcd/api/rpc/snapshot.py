"""The Maintenance.Snapshot RPC, which streams a point-in-time copy of the database as a bbolt file.

See docs/protocol/maintenance.md#snapshot. The server generates the file during the transfer, no faster than the client
reads it. The server pauses about every millisecond to do other work. Writes made during the transfer are not included.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Final

from pyetcd.api.rpc.errors import fail
from pyetcd.base.event_loop_interface import abort_on_error
from pyetcd.errors import EtcdError
from pyetcd.pb.varint import varint
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.storage.bbolt.page import Row
from pyetcd.storage.bbolt.snapshot_file import with_digest
from pyetcd.storage.bbolt.writer import BboltImage

if TYPE_CHECKING:
    from pyetcd.transport.http2.call_interface import Call

BLOB_BYTES: Final = 32 * 1024
# The stream pauses while this many bytes are waiting for the client, which bounds its memory use.
PENDING_BYTES: Final = 64 * 1024
SLICE_PAGES: Final = 64  # pages measured per event loop iteration
SLICE_BYTES: Final = 128 * 1024  # bytes sent per event loop iteration

Rows = Callable[[str], Iterable[Row]]


class SnapshotStream:
    """Sends a snapshot to one client.

    Args:
        rows: A function that reads the rows of a database bucket.
        ended: A callback that runs once, when the transfer succeeds, fails or is canceled.
    """

    def __init__(
        self,
        call: Call,
        rows: Rows,
        version: str,
        soon: Callable[[Callable[[], object]], object],
        ended: Callable[[], object] = lambda: None,
    ) -> None:
        self.call = call
        self.soon = soon
        self._ended = ended  # called once, on success or failure
        self._messages: Iterator[bytes | None] | None = messages(BboltImage(Bucket, rows), version)
        self._waiting = False
        call.on_cancel = self._release_snapshot
        call.on_drain = self._drained

    def step(self) -> None:
        """Send the next few messages of the snapshot, and schedule the next step.

        The next step runs in a later event loop iteration. If too much data is unsent, the next step waits until the
        client has read that data.
        """
        if self._messages is None:
            return
        try:
            done = self._slice(self._messages)
        except EtcdError as error:
            self._release_snapshot()
            fail(self.call, error)
            return
        if done:
            self._release_snapshot()
            self.call.finish()
        elif self.call.pending >= PENDING_BYTES:
            self._waiting = True
        else:
            self.soon(abort_on_error(self.call, self.step))

    def _slice(self, source: Iterator[bytes | None]) -> bool:
        """Send as many snapshot messages as fit in one event loop iteration. Return True after the last message."""
        sent = 0
        for message in source:
            if message is None:
                return False
            self.call.send(message)
            sent += len(message)
            if sent >= SLICE_BYTES:
                return False
        return True

    def _drained(self) -> None:
        if self._waiting:
            self._waiting = False
            self.soon(abort_on_error(self.call, self.step))

    def _release_snapshot(self) -> None:
        if self._messages is not None:
            self._messages = self.call.on_cancel = self.call.on_drain = None
            self._ended()


def messages(image: BboltImage, version: str) -> Iterator[bytes | None]:
    """Yield the SnapshotResponse messages that carry the snapshot file, followed by the file's SHA-256 digest.

    The generator must compute the size of the file before the first message. During that computation, the generator
    periodically yields None, so that the caller can let other work run.
    """
    counted = 0
    for pages in image.measure():
        counted += pages
        if counted >= SLICE_PAGES:
            counted = 0
            yield None
    remaining = image.size
    for blob in with_digest(blobs(image.pages())):
        remaining = max(0, remaining - len(blob))  # the size excludes the digest
        yield response(blob, remaining, version)


def blobs(pieces: Iterator[bytes]) -> Iterator[bytes]:
    """Regroup the input bytes into blobs of BLOB_BYTES each. The last blob can be shorter."""
    waiting: list[bytes] = []
    size = 0
    for piece in pieces:
        at = 0
        while size + len(piece) - at >= BLOB_BYTES:  # A large piece is not copied as a whole.
            end = at + BLOB_BYTES - size
            yield b"".join([*waiting, piece[at:end]])
            waiting, size, at = [], 0, end
        waiting.append(piece[at:])
        size += len(piece) - at
    if size:
        yield b"".join(waiting)


def response(blob: bytes, remaining: int, version: str) -> bytes:
    """Return one SnapshotResponse."""
    left = b"\x10" + varint(remaining) if remaining else b""
    name = version.encode()
    field = b"\x22" + varint(len(name)) + name if name else b""
    return b"".join((left, b"\x1a", varint(len(blob)), blob, field))
