"""Log messages about requests: ``request stats``, ``apply request took too long`` and ``trace``.

Slow requests are logged as warnings. At the debug level, every unary request is logged
(docs/protocol/logs-and-metrics.md#lines-about-slowness).
"""

from __future__ import annotations

import random
import time
from typing import Any

from pyetcd.api.rpc.errors import status
from pyetcd.errors import EtcdError
from pyetcd.go_compat.flag_values import format_duration
from pyetcd.member.latency_metrics import TRACE_THRESHOLD, RequestTimings
from pyetcd.member.proposal import Proposal
from pyetcd.operations.logs import messages
from pyetcd.operations.logs.catch_logging_errors import log_exceptions
from pyetcd.operations.logs.logger import Logger, Seconds, timestamp
from pyetcd.operations.request_telemetry.request_format import entry_text, message_text, put_text, txn_text
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.varint import read_varint, varint
from pyetcd.state.apply.result import ApplyResult, LargeApplyResult
from pyetcd.state.mvcc.range_types import RangeResult
from pyetcd.transport.http2.call_observer import ObservedCall
from pyetcd.transport.http2.grpc_method import Kind

_PREFIX = b"/etcdserverpb.KV/"
_OPERATIONS = {"put": "put", "txn": "transaction", "delete_range": "delete_range", "compaction": "compact"}


class RequestStatsLogger:
    """Writes the ``request stats`` log message when a unary request finishes.

    If the log level is debug, every unary request is logged. Otherwise, only slow requests are logged, as warnings.
    """

    def __init__(self, log: Logger, slow_threshold: float) -> None:
        self._log = log
        self._slow_threshold = slow_threshold
        self.ended = log_exceptions(log, self._ended)

    def _ended(self, observed: ObservedCall, seconds: float, code: int, size: int, body: bytes | None) -> None:
        if observed.method.kind is not Kind.UNARY:
            return
        if self._log.debugging:
            self._log.debug(messages.REQUEST_STATS, _stats(observed, seconds, size, body))
        elif seconds > self._slow_threshold:
            self._log.warn(messages.REQUEST_STATS, _stats(observed, seconds, size, body))


def _stats(observed: ObservedCall, seconds: float, size: int, body: bytes | None) -> dict[str, Any]:
    count, request_size, found, response_size, content = _contents(observed, size, body)
    return {
        "start time": timestamp(time.time() - seconds),
        "time spent": Seconds(seconds),
        "remote": observed.call.peer,
        "response type": observed.method.path.decode(),
        "request count": count,
        "request size": request_size,
        "response count": found,
        "response size": response_size,
        "request content": content,
    }


def _contents(observed: ObservedCall, size: int, body: bytes | None) -> tuple[int, int, int, int, str]:
    """Return the values for the ``request stats`` log message of one finished request.

    Args:
        observed: The finished request.
        size: The size of the response in bytes, or -1 if there is no response.
        body: The encoded response, or None if the response was sent incrementally.

    Returns:
        ``(request count, request size, response count, response size, request text)``.

        - The request count is 1 for a Put, the number of executed operations for a Txn, and otherwise 0.
        - The response count is the number of keys that a Range found or a DeleteRange deleted, and otherwise 0.

        As in etcd, these rules apply only to Range, Put, DeleteRange and Txn. For any other request, the result is
        ``(-1, -1, -1, -1, "")``.
    """
    kind = observed.method.path.removeprefix(_PREFIX)
    if kind not in (b"Range", b"Put", b"DeleteRange", b"Txn"):
        return -1, -1, -1, -1, ""
    size = max(size, 0)
    if kind == b"Put":
        put = _decoded(observed.message, rpc.PutRequest)
        return 1, put.ByteSize(), 0, size, put_text(put)
    if kind == b"Txn":
        return _txn_contents(_decoded(observed.message, rpc.TxnRequest), size, body)
    if kind == b"DeleteRange":
        request = _decoded(observed.message, rpc.DeleteRangeRequest)
        return (
            0,
            request.ByteSize(),
            rpc.DeleteRangeResponse.FromString(body or b"").deleted,
            size,
            message_text(request),
        )
    query = _decoded(observed.message, rpc.RangeRequest)
    count = max(observed.count, 0) if body is None else rpc.RangeResponse.FromString(body).count
    return 0, query.ByteSize(), count, size, message_text(query)


def _txn_contents(r: Any, size: int, body: bytes | None) -> tuple[int, int, int, int, str]:
    if not size:
        return 0, 0, 0, 0, ""
    succeeded = _succeeded(body or b"")
    operations = r.success if succeeded else r.failure
    return len(operations), sum(op.ByteSize() for op in operations), 0, size, txn_text(r)


def _succeeded(body: bytes) -> bool:
    """Return the ``succeeded`` field of an encoded TxnResponse without decoding the other fields.

    Decoding all of a large response would block other requests.
    """
    if not body:
        return False
    size, at = read_varint(body, 1)  # the header comes first
    return body[at + size : at + size + 2] == b"\x10\x01"


def _decoded(message: Any, kind: Any) -> Any:
    return kind.FromString(message) if isinstance(message, bytes) else message


class ApplyLogger:
    """Writes log messages about slow reads, and about Raft entries that were applied slowly or failed.

    The constructor subscribes to these events by setting callbacks on the member's RequestTimings object.
    """

    def __init__(self, log: Logger, durations: RequestTimings) -> None:
        self._log = log
        self._expected = Seconds(durations.warning)
        durations.on_slow_apply = log_exceptions(log, self.slow_apply)
        durations.on_failed_apply = log_exceptions(log, self.failed_apply)
        durations.on_slow_read = log_exceptions(log, self.slow_read)

    def slow_apply(self, field: str, message: Any, outcome: Any, seconds: float) -> None:
        self._slow("", entry_text(field, message), _size(outcome), outcome, seconds)

    def failed_apply(self, field: str, message: Any, outcome: Any, seconds: float) -> None:
        self._log.warn(
            "failed to apply request",
            took=Seconds(seconds),
            request=entry_text(field, message),
            response="",
            error=error_text(outcome),
        )

    def slow_read(self, kind: str, message: Any, outcome: Any, seconds: float) -> None:
        if kind == "Range":
            summary = ""
            if isinstance(outcome, RangeResult):
                size = outcome.kvs.size + _header_size(outcome.revision)
                summary = f"range_response_count:{outcome.returned} size:{size}"
            self._slow("read-only range ", message_text(message), summary, outcome, seconds)
        else:
            self._slow("read-only txn ", txn_text(message), _txn_response(outcome), outcome, seconds)

    def _slow(self, prefix: str, request: str, response: str, outcome: Any, seconds: float) -> None:
        fields: dict[str, Any] = {
            "took": Seconds(seconds),
            "expected-duration": self._expected,
            "prefix": prefix,
            "request": request,
            "response": response,
        }
        if isinstance(outcome, EtcdError):
            fields["error"] = error_text(outcome)
        self._log.warn(messages.SLOW_APPLY, fields)


def error_text(error: EtcdError) -> str:
    """Return an error as a client would see it."""
    return status(error)[1]


def _size(outcome: Any) -> str:
    if not isinstance(outcome, ApplyResult):
        return ""
    trailing_size = outcome.size if isinstance(outcome, LargeApplyResult) else 0
    return f"size:{len(outcome.body) + trailing_size + _header_size(outcome.revision)}"


def _header_size(revision: int) -> int:
    return 3 + len(varint(revision))


def _txn_response(outcome: Any) -> str:
    if not isinstance(outcome, ApplyResult):
        return ""
    found = " ".join(f"range_response_count:{count}" for count in outcome.returned)
    return f"responses:<{found}> {_size(outcome)}"


class TraceLogger:
    """Writes ``trace`` messages, which show where a slow request spent its time on this member."""

    def __init__(self, log: Logger) -> None:
        self._log = log

    def trace_write(self, proposal: Proposal, seconds: float) -> None:
        operation = _OPERATIONS.get(proposal.field)
        if operation is not None and seconds > TRACE_THRESHOLD:
            self._trace(operation, _detail(proposal.field, proposal.message), "process raft request", seconds)

    def trace_read(self, kind: str, message: Any, seconds: float) -> None:
        if kind == "Range":
            self._trace("range", _detail("range", message), "range keys from in-memory index tree", seconds)
        else:
            self._trace("transaction", "{read_only:true; }", "range keys from in-memory index tree", seconds)

    def _trace(self, operation: str, detail: str, step: str, seconds: float) -> None:
        now = time.time()
        self._log.info(
            "trace",
            {
                "trace_id": random.getrandbits(31),
                "operation": operation,
                "detail": detail,
                "duration": Seconds(seconds),
                "start": timestamp(now - seconds),
                "end": timestamp(now),
                "steps": [f"'{step}'  (duration: {format_duration(seconds)})"],
                "step_count": 1,
            },
        )


def _detail(field: str, r: Any) -> str:
    if field == "put":
        return f"{{key:{_decode_key(r.key)}; req_size:{r.ByteSize()}; }}"
    if field in ("range", "delete_range"):
        begin, end = ("range_begin", "range_end") if field == "range" else ("key", "range_end")
        return f"{{{begin}:{_decode_key(r.key)}; {end}:{_decode_key(r.range_end)}; }}"
    if field == "compaction":
        return f"{{revision:{r.revision}; }}"
    return "{read_only:false; }"


def _decode_key(key: bytes) -> str:
    return key.decode("utf-8", "replace")
