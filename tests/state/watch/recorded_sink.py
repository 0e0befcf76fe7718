"""The client side of a watch stream. Responses are recorded, and are read only when the test requests them."""

from __future__ import annotations

from typing import Any

from pyetcd.pb.rpc_pb2 import WatchResponse


class RecordedSink:
    """A sink that replaces a call and records every response. ``pending`` grows while ``reading`` is false."""

    def __init__(self, kind: Any = WatchResponse) -> None:
        self.kind = kind
        self.sent: list[Any] = []
        self.raw: list[bytes] = []
        self.pieces: list[int] = []
        self.pending = 0
        self.backlogged = False
        self.reading = True

    def send(self, body: bytes) -> None:
        self.send_many([body])

    def send_many(self, bodies: list[bytes]) -> None:
        self.pieces.append(len(bodies))
        self.raw += bodies
        for body in bodies:
            self.sent.append(self.kind.FromString(body))
            if not self.reading:
                self.pending += len(body)

    def send_lazily(self, size, pieces) -> None:
        body = b"".join(pieces)
        assert len(body) == size
        self.send(body)

    def send_pieces(self, pieces: list[bytes]) -> None:
        self.send(b"".join(pieces))

    def take(self) -> list[Any]:
        """Return the responses since the previous call to this method."""
        sent, self.sent = self.sent, []
        self.raw.clear()
        return sent
