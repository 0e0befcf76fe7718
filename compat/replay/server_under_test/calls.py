"""Calls to the server under test, with their statuses in the form that the replay compares."""

import time
from functools import lru_cache

import grpc
from pyetcd.conformance.case_format.case import Status
from pyetcd.conformance.wire.client import to_status
from pyetcd.grpc_client.endpoints import Endpoint
from pyetcd.grpc_client.http2_connection import Http2Connection, request_headers
from pyetcd.grpc_client.response_parser import CallBroken, CallEnded, Http2Call

from ..comparison import OK

SEND_SECONDS = 60.0
NO_STATUS = Status("Internal", "the server ended the stream without a gRPC status")
"""The replay reports this status as a difference, whereas Unavailable would stop the replay."""
_request_headers = lru_cache(256)(request_headers)


class ReplayedCall:
    """One RPC. ``messages`` holds the unread responses, and ``status`` is None until the RPC ends."""

    def __init__(self, connection: Http2Connection, headers: bytes) -> None:
        self._connection = connection
        self._call = Http2Call()
        self.messages = self._call.messages
        connection.open(self._call, headers)

    @property
    def status(self) -> Status | None:
        if (status := self._call.status) is None:
            return None
        if isinstance(status, CallBroken):
            return NO_STATUS
        return OK if status.code() is grpc.StatusCode.OK else to_status(status)

    @property
    def ended(self) -> bool:
        return self._call.status is not None and not self.messages

    def send(self, body: bytes, *, is_last: bool = False) -> None:
        """Queue a request, which the next wait writes to the socket. This method blocks only for flow control."""
        if not self._connection.send(self._call, body, time.monotonic() + SEND_SECONDS, is_last=is_last):
            self._connection.reset(self._call, CallEnded(grpc.StatusCode.DEADLINE_EXCEEDED, ""))

    def cancel(self) -> None:
        self._connection.reset(self._call, CallEnded(grpc.StatusCode.CANCELLED, ""))

    def next(self, timeout: float) -> bytes | None:
        """Return the next message, or None if the call has ended or the timeout expires."""
        if not self.messages and self._call.status is None:
            self._connection.wait_until(lambda: self.messages or self._call.status, time.monotonic() + timeout)
        return self.messages.popleft() if self.messages else None


class ReplayConnection(Http2Connection):
    """A cleartext connection to HOST:PORT or unix:PATH."""

    def __init__(self, address: str) -> None:
        self._endpoint = Endpoint(address, secure=False)
        super().__init__(self._endpoint, None, SEND_SECONDS)

    def start(self, path: str, token: str) -> ReplayedCall:
        return ReplayedCall(self, _request_headers(self._endpoint, path, (("token", token),) if token else ()))
