"""A fake call that records the responses of a service."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from pyetcd.transport.http2.grpc_method import Metadata
from tests.state.watch.recorded_sink import RecordedSink


class RecordedCall(RecordedSink):
    """A fake http2.call.Call.

    ``sent`` has the decoded responses, and ``raw`` has the same responses as bytes. ``status`` is set when the call
    finishes.
    """

    def __init__(self, kind: Any, *, has_leader: bool = False) -> None:
        super().__init__(kind)
        fields = ((b"hasleader", b"true"),) if has_leader else ()
        self.metadata = Metadata(b"", b"", fields)
        self.open = True
        self.status: tuple[int, str] | None = None
        self.ends = 0
        self.on_cancel: Any = None
        self.on_drain: Any = None
        self.observed: Any = None

    def reply(self, body: bytes) -> None:
        self.send(body)
        self.finish()

    def reply_lazily(self, size: int, pieces: Iterator[bytes]) -> None:
        body = b"".join(pieces)
        assert len(body) == size
        self.reply(body)

    def send_many(self, bodies: list[bytes]) -> None:
        if self.open:
            super().send_many(bodies)

    def finish(self) -> None:
        self.fail(0, "")

    def fail(self, code: int, text: str) -> None:
        if self.open:
            self.open = False
            self.ends += 1
            self.status = (int(code), text)

    def abandon(self, code: int, text: str) -> None:
        """Abort the call in the same way as http2.call.Call.abandon()."""
        told = self.on_cancel if self.open else None
        self.fail(code, text)
        if told is not None:
            told()

    def reset(self) -> None:
        """Simulate a client that cancels the request."""
        self.open = False
        if self.on_cancel is not None:
            self.on_cancel()
