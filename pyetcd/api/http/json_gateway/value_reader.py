"""Converts JSON values to protobuf messages.

Very complex values are converted on a worker thread, so that the conversion does not block the event loop.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from pyetcd.api.http.json_gateway.decode import decode
from pyetcd.api.http.json_gateway.message_schema import MessageSchema
from pyetcd.api.http.json_gateway.statuses import StatusError
from pyetcd.transport.http2.grpc_method import Code

_LONG, _MANY_PARTS = 32 << 10, 10_000
"""A JSON value is converted on a thread if it has at least _LONG bytes and _MANY_PARTS commas and colons."""
_BROKEN = StatusError(Code.INTERNAL, "internal error")

Outcome = bytes | ValueError | StatusError
"""The encoded message, or the error that prevented the conversion."""
Submit = Callable[[Callable[[], object], Callable[[BaseException | None], object]], object]


class ValueReader:
    """Converts JSON values to encoded protobuf messages.

    Args:
        max_receive: The message size limit in bytes.
        submit: A function ``submit(job, done)`` that runs ``job()`` on a worker thread. Afterward, it must call
            ``done(error)`` on the original thread.
    """

    def __init__(self, max_receive: int, submit: Submit) -> None:
        self._max_receive = max_receive
        self._submit = submit

    def read(self, value: bytes, schema: MessageSchema, on_done: Callable[[Outcome], None]) -> Outcome | None:
        """Convert a JSON value, and return the encoded message. A conversion error is returned, not raised.

        A very complex value is converted on a worker thread. The method then returns None, and passes the message or
        the error to the callback ``on_done``.
        """
        if len(value) < _LONG or value.count(b",") + value.count(b":") < _MANY_PARTS:
            return self._read(value, schema)
        found: list[Outcome] = []
        self._submit(lambda: found.append(self._read(value, schema)), partial(_deliver_outcome, on_done, found))
        return None

    def _read(self, value: bytes, schema: MessageSchema) -> Outcome:
        try:
            body = decode(value, schema)
        except ValueError as problem:
            return problem
        if len(body) > self._max_receive:
            return StatusError(Code.RESOURCE_EXHAUSTED, self.too_large(len(body)))
        return body

    def too_large(self, size: int) -> str:
        return f"grpc: received message larger than max ({size} vs. {self._max_receive})"


def _deliver_outcome(on_done: Callable[[Outcome], None], found: list[Outcome], error: BaseException | None) -> None:
    on_done(_BROKEN if error is not None else found[0])
    if error is not None:
        raise error
