"""Receives a snapshot block by block, or rejects it (docs/protocol/peers.md#snapshot-transfer)."""

from __future__ import annotations

import time
from collections.abc import Callable

from pyetcd.consensus.rafthttp.headers import PeerRejection
from pyetcd.consensus.rafthttp.message import MessageType, read_header
from pyetcd.consensus.rafthttp.peer_status import TransferCounters
from pyetcd.consensus.rafthttp.shared_transport_state import Raft, SnapshotSink
from pyetcd.consensus.rafthttp.snapshot_body import SnapshotBody, Write

WRONG_TYPE = PeerRejection(400, "wrong raft message type")


UNKNOWN_SENDER_ID = 0
"""The sender ID under which undecodable snapshots are counted."""


class IncomingSnapshot:
    """Receives one incoming snapshot from the body of an HTTP request.

    Args:
        rejection: The error response if the request was already rejected because of its headers, or else None.
        transfers_of: A function that takes a sender's ID and returns the object that counts that sender's snapshot
            transfers.
    """

    def __init__(
        self, raft: Raft, rejection: PeerRejection | None, transfers_of: Callable[[int], TransferCounters]
    ) -> None:
        self._raft = raft
        self._rejection = rejection
        self._transfers_of = transfers_of
        self._body = SnapshotBody(self._begin)
        self._sink: SnapshotSink | None = None

    def feed(self, data: bytes, resume: Callable[[], object]) -> bool:
        """Process the next bytes of the request body. Return whether the caller may pass more bytes immediately.

        If the result is False, the caller must pause. The snapshot writer calls ``resume`` when the caller may
        continue.
        """
        if self._rejection is None:
            try:
                self._body.feed(data)
            except ValueError as error:
                self._rejection = self._undecodable(str(error))
        return self._sink is None or self._sink.ready(resume)

    def end(self, done: Callable[[PeerRejection | None], object]) -> None:
        """Handle the end of the request body.

        ``done`` receives None once the snapshot is on disk and the snapshot message has been passed to Raft. If the
        snapshot is rejected, ``done`` receives a PeerRejection.
        """
        if self._rejection is None and self._body.eof_error:
            self._rejection = self._undecodable(self._body.eof_error)
        if self._rejection is not None or self._sink is None:
            done(self._rejection)
        else:
            self._sink.finish(lambda error: done(self._stored(error)))

    def lost(self) -> None:
        """Discard the snapshot, because the sender disconnected during the transfer."""
        if self._sink is not None:
            self._count(False)
            self._sink.abort()

    def _begin(self, message: bytes) -> Write:
        try:
            header = read_header(message)
        except ValueError:
            raise ValueError("proto:\N{NO-BREAK SPACE}cannot parse invalid wire-format data") from None
        if header.type != MessageType.SNAP:
            self._rejection = WRONG_TYPE
            return lambda _: None
        self._message, self._sender, self._began = message, header.sender, time.monotonic()
        self._transfers = self._transfers_of(header.sender)
        self._transfers.begin()
        try:
            self._sink = self._raft.snapshot_begins(message)
        except OSError as error:
            self._rejection = _save_error(error)
            self._count(False)
            return lambda _: None
        return self._sink.write

    def _stored(self, error: BaseException | None) -> PeerRejection | None:
        self._count(error is None)
        if error is None:
            self._raft.received(self._sender, self._message)
            return None
        if self._sink is not None:
            self._sink.abort()
        return _save_error(error)

    def _undecodable(self, reason: str) -> PeerRejection:
        self._transfers_of(UNKNOWN_SENDER_ID).failures += 1
        return PeerRejection(400, f"failed to decode raft message ({reason})")

    def _count(self, arrived: bool) -> None:
        self._transfers.end(arrived, time.monotonic() - self._began)


def _save_error(error: BaseException) -> PeerRejection:
    return PeerRejection(500, f"failed to save KV snapshot ({error})")
