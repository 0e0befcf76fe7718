"""Encode the records of a traffic recording, and collect them into blocks in memory.

CallLog encodes client requests and their responses, and ChangeLog encodes changes to the cluster's state. These classes
never block or do I/O, and are not thread-safe. All time arguments are values of ``time.monotonic()``.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

from . import block_format
from .block_format import CALL, RECORD
from .records import Origin
from .redaction import needs_redaction, redact, redact_error

_pack: Final = RECORD.pack
_RECORD_BYTES: Final = RECORD.size


def encode_end(complete: bool, reason: str) -> bytes:
    """Encode the record that ends a file. The record says why the recording ended and whether it is complete."""
    body = _json({"complete": complete, "reason": reason})
    return _pack(block_format.END, 0, 0, 0, 0, len(body), 0) + body


class _Log:
    """A buffer of encoded records.

    The buffer is passed to the callback ``submit`` when its size reaches ``block_bytes`` or when ``flush`` is called.
    """

    def __init__(self, submit: Callable[..., None], block_bytes: int) -> None:
        self._submit = submit
        self._block_bytes = block_bytes
        self._parts: list[bytes] = []
        self._size = 0

    def flush(self) -> None:
        """Queue the buffered records for writing to disk.

        Call this method a few times per second.
        """
        if self._parts:
            parts, self._parts, self._size = self._parts, [], 0
            self._submit(b"".join(parts))

    def _append(self, kind: int, time: float, body: bytes, number: int = 0, code: int = 0) -> None:
        self._parts += (_pack(kind, code, number, time, 0, len(body), 0), body)
        self._size += _RECORD_BYTES + len(body)
        if self._size >= self._block_bytes:
            self.flush()


class CallLog(_Log):
    """The log of client requests and their responses. Passwords and tokens are removed from the messages."""

    def __init__(self, submit: Callable[..., None], block_bytes: int) -> None:
        super().__init__(submit, block_bytes)
        self._origins: dict[Origin, tuple[int, bool]] = {}  # the number in this block, and whether to redact
        self._streams = 0
        self._redacted_streams: dict[int, str] = {}

    def flush(self) -> None:
        self._origins.clear()  # Each block defines its own origins, so that a reader's memory does not grow.
        super().flush()

    def call(
        self,
        origin: Origin,
        began: float,
        ended: float,
        request: bytes,
        response: bytes,
        code: int = 0,
        error: str = "",
    ) -> None:
        """Record a completed unary RPC.

        ``response`` is recorded only if the gRPC status ``code`` is 0 (OK).
        """
        number, is_redacted = self._origins.get(origin) or self._define(origin)
        if is_redacted:
            request = redact(origin.path, request, is_response=False)
            response = redact(origin.path, response, is_response=True)
            error = redact_error(origin.path, error)
        if code:
            response = error.encode(errors="replace")
        request_size, response_size = len(request), len(response)
        self._parts += (_pack(CALL, code, number, ended, began, request_size, response_size), request, response)
        self._size += _RECORD_BYTES + request_size + response_size
        if self._size >= self._block_bytes:
            self.flush()

    def large_call(self, origin: Origin, began: float, ended: float, request: bytes, response: list[bytes]) -> None:
        """Record a successful unary RPC that has no secrets. The writer's thread joins the pieces of ``response``."""
        number, _ = self._origins.get(origin) or self._define(origin)
        head = _pack(CALL, 0, number, ended, began, len(request), sum(map(len, response)))
        parts, self._parts, self._size = self._parts, [], 0
        self._origins.clear()
        self._submit(b"".join(parts), head, request, *response)

    def open_stream(self, origin: Origin, time: float) -> int:
        """Record the start of a streaming RPC, and return the ID that this log assigns to the stream."""
        self._streams += 1
        if needs_redaction(origin.path):
            self._redacted_streams[self._streams] = origin.path
        self._append(block_format.OPENED, time, _json(origin._asdict()), self._streams)
        return self._streams

    def message(self, stream: int, time: float, body: bytes, is_response: bool) -> None:
        """Append a request or a response of a stream."""
        if stream in self._redacted_streams:
            body = redact(self._redacted_streams[stream], body, is_response=is_response)
        self._append(block_format.RESPONSE if is_response else block_format.REQUEST, time, body, stream)

    def close_stream(self, stream: int, time: float, code: int, error: str = "") -> None:
        """Record the end of a streaming RPC.

        The caller must not record any more messages for that stream.
        """
        error = redact_error(self._redacted_streams.pop(stream, ""), error)
        self._append(block_format.CLOSED, time, error.encode(errors="replace"), stream, code)

    def undecoded(self, time: float, client: str, reason: str) -> None:
        """Append a note that some traffic from ``client`` could not be recorded.

        ``reason`` says why. The caller must not quote the traffic in ``reason``.
        """
        self._append(block_format.UNDECODED, time, _json({"client": client, "reason": reason}))

    def _define(self, origin: Origin) -> tuple[int, bool]:
        known = self._origins[origin] = len(self._origins), needs_redaction(origin.path)
        body = _json(origin._asdict())
        self._parts += (_pack(block_format.ORIGIN, 0, known[0], 0, 0, len(body), 0), body)
        self._size += _RECORD_BYTES + len(body)
        return known


class ChangeLog(_Log):
    """The log of all changes to the cluster, including changes by clients whose requests are not recorded."""

    def events(self, time: float, response: bytes) -> None:
        """Append the watch events of one or more complete revisions.

        ``response`` is an encoded WatchResponse. Only its events are used when the recording is read.
        """
        self._append(block_format.EVENTS, time, response)

    def poll(
        self,
        time: float,
        began: float,
        *,
        revision: int,
        compacted: int,
        auth_revision: int,
        granted: Mapping[int, int],
        ended: Iterable[int],
    ) -> None:
        """Append the result of polling the cluster for its leases, compaction revision and auth revision.

        The class ``records.Poll`` describes the arguments.
        """
        state = {"revision": revision, "compacted": compacted, "auth_revision": auth_revision}
        leases = {"granted": list(granted.items()), "ended": list(ended)}
        self._append(block_format.POLL, time, _json({"began": began, **state, **leases}))

    def final_hash(self, time: float, *, revision: int, compacted: int, hash: int) -> None:
        """Append a record with the cluster's HashKV result at the last revision of the recording."""
        self._append(block_format.HASH, time, _json({"revision": revision, "compacted": compacted, "hash": hash}))


def _json(content: dict[str, Any]) -> bytes:
    return json.dumps(content, separators=(",", ":")).encode()
