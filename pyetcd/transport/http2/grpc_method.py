"""The interface between HTTP/2 and the services: methods, the router and request metadata."""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum, IntEnum
from typing import Final, Protocol


class Code(IntEnum):
    """gRPC status codes."""

    OK = 0
    CANCELLED = 1
    UNKNOWN = 2
    INVALID_ARGUMENT = 3
    DEADLINE_EXCEEDED = 4
    NOT_FOUND = 5
    ALREADY_EXISTS = 6
    PERMISSION_DENIED = 7
    RESOURCE_EXHAUSTED = 8
    FAILED_PRECONDITION = 9
    ABORTED = 10
    OUT_OF_RANGE = 11
    UNIMPLEMENTED = 12
    INTERNAL = 13
    UNAVAILABLE = 14
    DATA_LOSS = 15
    UNAUTHENTICATED = 16


class Kind(Enum):
    """The kinds of RPC methods: unary, server streaming and bidirectional streaming."""

    UNARY = "unary"
    SERVER_STREAM = "server_stream"
    BIDI = "bidi"


class Inbound(Protocol):
    """Receives the request messages of a bidirectional call."""

    def message(self, body: bytes) -> None: ...

    def half_close(self) -> None: ...


Start = Callable[..., Inbound | None]
"""The function that starts a call.

It is ``start(call, message)`` for a UNARY or SERVER_STREAM method, and ``start(call) -> Inbound`` for a BIDI method.
"""

_NONE_HANDLED: Final = {int(code): 0 for code in Code}


class Method:
    """An RPC method, with its handler and the call counters that are exported as metrics."""

    __slots__ = ("handled", "kind", "path", "received", "sent", "start", "started")

    def __init__(self, path: bytes, kind: Kind, start: Start) -> None:
        self.path = path
        self.kind = kind
        self.start = start
        self.started = 0
        self.received = 0
        self.sent = 0
        self.handled = _NONE_HANDLED.copy()


Interceptor = Callable[[Method, Start], Start]
"""Receives a method and its start function, and returns the start function to use instead."""


class Metadata:
    """The immutable headers of a request. All calls with the same header block share one object."""

    __slots__ = ("_fields", "authority", "path", "requires_leader")

    def __init__(self, path: bytes, authority: bytes, fields: tuple[tuple[bytes, bytes], ...]) -> None:
        self.path = path
        self.authority = authority
        self._fields = fields
        self.requires_leader = self.get(b"hasleader") == b"true"

    def get(self, name: bytes) -> bytes | None:
        """Return the first value of a header, or None if there is none."""
        for known, value in self._fields:
            if known == name:
                return value
        return None

    def items(self) -> list[tuple[bytes, bytes]]:
        """Return the headers that a gRPC handler sees, in order of arrival and with ``-bin`` values decoded."""
        return list(self._fields)


class Router(Protocol):
    """The interface through which an HTTP/2 connection looks up gRPC methods and checks whether a call may start."""

    methods: dict[bytes, Method]

    def admit(self, metadata: Metadata, method: Method) -> tuple[int, str] | None:
        """Return None if a call may start, or the ``(status code, message)`` with which to reject the call.

        The transport caches the result for later calls with the same headers. The result is not cached if the call has
        the header ``hasleader: true``, because the cluster can lose its leader at any time.
        """

    def variant(self, metadata: Metadata, method: Method) -> Method:
        """Return the Method object whose metrics should count a call with the given ``metadata``.

        The metrics count calls separately for each value of the ``client-api-version`` header, so the router keeps one
        copy of ``method`` per value.
        """
