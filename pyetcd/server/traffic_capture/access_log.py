"""Implements --access-log, which writes one JSON line for each request (docs/guides/monitoring.md#access-log)."""

from __future__ import annotations

import time
from collections.abc import Iterator
from dataclasses import dataclass
from errno import EDQUOT, ENOSPC
from json.encoder import encode_basestring_ascii as quote
from pathlib import Path
from typing import Any, Final

from google.protobuf.message import DecodeError

from pyetcd.errors import sentence
from pyetcd.operations.logs.background_writer import BackgroundFile
from pyetcd.server.bootstrap import StartError
from pyetcd.server.interceptors import Layer
from pyetcd.server.member_builder import MemberParts
from pyetcd.server.traffic_capture.free_space_check import ALMOST_FULL, FreeSpaceCheck
from pyetcd.server.traffic_capture.interceptor import CaptureInterceptor
from pyetcd.traffic_recording.recorded_rpcs import METHODS
from pyetcd.traffic_recording.records import NO_STATUS, Origin
from pyetcd.transport.http2.grpc_method import Code

TICK_SECONDS: Final = 0.25
WARNING_SECONDS: Final = 10.0
CLOSE_SECONDS: Final = 2.0
MAX_KEY_BYTES: Final = 1024
WATCH: Final = "/etcdserverpb.Watch/Watch"
AUTHENTICATE: Final = "/etcdserverpb.Auth/Authenticate"
_WITH_KEYS: Final = ("/etcdserverpb.KV/", WATCH, "/v3lockpb.", "/v3electionpb.")
_STATUSES: Final = {int(code): code.name.title().replace("_", "") for code in Code} | {
    0: "OK",
    1: "Canceled",
    NO_STATUS: "Canceled",
}
"""The names of the status codes, as in the ``grpc_code`` label of the metrics."""


@dataclass(slots=True)
class _Stream:
    origin: Origin
    began: float
    keys: str = ""
    received: int = 0
    sent: int = 0


class AccessLog:
    """Writes a line to the access log for each captured request. Implements CaptureSink.

    The constructor raises StartError if the log file cannot be opened.
    """

    def __init__(self, parts: MemberParts) -> None:
        config = parts.config
        self._parts = parts
        self._file = BackgroundFile(config.access_log, config.access_log_max_size, config.access_log_max_backups)
        try:
            if not Path(config.access_log).is_fifo():  # Opening a pipe waits for a reader, so the thread does that.
                self._file.open()
        except OSError as error:
            if error.errno not in (ENOSPC, EDQUOT):  # The file is opened later, when the disk has room again.
                raise StartError(f"cannot open --access-log: {sentence(error)}") from None
        self._file.start()
        self._disk = FreeSpaceCheck(config, config.access_log)
        self._streams: dict[int, _Stream] = {}
        self._opened = self._reported = 0
        self._next_warning = 0.0
        self._second, self._second_text = 0, ""

    def start(self) -> None:
        """Begin to log requests."""
        self._interceptor = CaptureInterceptor(self._parts, Layer.ACCESS_LOG, self)
        self._tick()

    def close(self) -> None:
        """Write the remaining log lines and close the file, blocking for at most CLOSE_SECONDS."""
        self._file.close(CLOSE_SECONDS)
        self._warn_if_dropped()

    def _tick(self) -> None:
        self._file.suspend_reason = "" if self._disk.has_room() else ALMOST_FULL
        self._file.flush()
        self._interceptor.clear_origin_cache()
        if time.monotonic() >= self._next_warning:
            self._warn_if_dropped()
        self._parts.loop.later(TICK_SECONDS, self._tick)

    def _warn_if_dropped(self) -> None:
        dropped, reason = self._file.dropped()
        if dropped > self._reported:
            path = self._parts.config.access_log
            self._parts.log.warn("dropped access log lines", path=path, lines=dropped - self._reported, reason=reason)
            self._reported, self._next_warning = dropped, time.monotonic() + WARNING_SECONDS

    # -- CaptureSink ------------------------------------------------------------------------------------------------

    def call(
        self, origin: Origin, began: float, ended: float, request: bytes, response: bytes, code: int, error: str
    ) -> None:
        if origin.path == AUTHENTICATE and not code:  # A rejected name can be a password in the wrong field.
            origin = origin._replace(user=METHODS[AUTHENTICATE].request.FromString(request).name)
        self._line(origin, _keys(origin.path, request), _STATUSES[code], len(request), len(response), ended - began)

    def large_call(
        self, origin: Origin, began: float, request: bytes, size: int, pieces: Iterator[bytes]
    ) -> Iterator[bytes]:
        self._line(origin, _keys(origin.path, request), "OK", len(request), size, time.monotonic() - began)
        return pieces

    def open_stream(self, origin: Origin, now: float) -> int:
        self._opened += 1
        self._streams[self._opened] = _Stream(origin, now)
        return self._opened

    def message(self, number: int, now: float, body: bytes, is_response: bool) -> None:
        stream = self._streams[number]
        if is_response:
            stream.sent += len(body)
            return
        stream.received += len(body)
        keys = _keys(stream.origin.path, body)
        stream.keys = stream.keys or keys
        if keys and stream.origin.path == WATCH:  # A watch stream can stay open for months, and has many keys.
            self._line(stream.origin, keys, "Requested", len(body), 0, 0.0)

    def close_stream(self, number: int, now: float, code: int, error: str) -> None:
        stream = self._streams.pop(number)
        self._line(stream.origin, stream.keys, _STATUSES[code], stream.received, stream.sent, now - stream.began)

    def _line(self, origin: Origin, keys: str, status: str, received: int, sent: int, seconds: float) -> None:
        second, micros = divmod(time.time_ns() // 1000, 1_000_000)
        if second != self._second:
            self._second, self._second_text = second, time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(second))
        self._file.add(
            f'{{"time":"{self._second_text}.{micros:06d}Z","client":{quote(origin.client)},'
            f'"user":{quote(origin.user)},"user_agent":{quote(origin.user_agent)},"protocol":"{origin.protocol}",'
            f'"rpc":"{origin.path}"{keys},"status":"{status}","request_bytes":{received},"response_bytes":{sent},'
            f'"duration_seconds":{seconds:.6f}}}\n'
        )


def _keys(path: str, request: bytes) -> str:
    """Format a request's ``key`` and ``range_end`` as JSON fields. Return "" if the request has no key."""
    if not path.startswith(_WITH_KEYS):
        return ""
    try:
        key, end = _key_range(METHODS[path].request.FromString(request))
    except (DecodeError, UnicodeError, RecursionError):
        return ""
    return (f',"key":{_text(key)}' if key or end else "") + (f',"range_end":{_text(end)}' if end else "")


def _key_range(message: Any) -> tuple[bytes, bytes]:
    """Return the key and the range end that a request refers to.

    For a transaction, return the key and the range end of the first comparison. If the transaction has no comparison,
    use its first operation.
    """
    kind = message.DESCRIPTOR.name
    if kind == "TxnRequest":
        first = message.compare or message.success or message.failure
        return _key_range(first[0]) if first else (b"", b"")
    if kind == "RequestOp":
        operation = message.WhichOneof("request")
        return _key_range(getattr(message, operation)) if operation else (b"", b"")
    if kind == "WatchRequest":
        return _key_range(message.create_request)
    if kind in ("ProclaimRequest", "ResignRequest"):
        return message.leader.key, b""
    return getattr(message, "key", b"") or getattr(message, "name", b""), getattr(message, "range_end", b"")


def _text(key: bytes) -> str:
    return quote(key[:MAX_KEY_BYTES].decode(errors="backslashreplace"))
