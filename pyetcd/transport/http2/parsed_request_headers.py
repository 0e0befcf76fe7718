"""ParsedHeaders, the parsed and routed form of a request header block.

All calls with the same header block share one ParsedHeaders object.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import IntEnum
from typing import Protocol

from pyetcd.transport.http2.frames import ErrorCode
from pyetcd.transport.http2.grpc_method import Metadata, Method
from pyetcd.transport.http2.status import CONTENT_TYPE, headers_frame_prefix, response_block


class CallPhase(IntEnum):
    """The phases of a call. The phase determines whether the call's frames can be handled on a fast path.

    - AWAITING_MESSAGE: A unary or server-streaming call is waiting for its request message. The fast path applies if
      the message arrives in one DATA frame that also ends the stream.
    - MESSAGE_COMPLETE: A unary or server-streaming call has received its request message, and the server has not sent
      anything yet.
    - STREAM_IDLE: A bidirectional call is between messages, and each message so far has arrived in one DATA frame.
    - GENERAL: The call is in none of the other phases, so no fast path applies.
    """

    AWAITING_MESSAGE = 0
    MESSAGE_COMPLETE = 1
    GENERAL = 2
    STREAM_IDLE = 3


class BodyReader(Protocol):
    """The interface of an object that splits the DATA frames of a stream into messages for the handler.

    MessageReader is the implementation for gRPC.
    """

    @property
    def buffered(self) -> int:
        """The number of buffered bytes."""
        ...

    @property
    def has_partial_message(self) -> bool:
        """True if a message has started to arrive but is not complete yet."""
        ...

    def feed(self, data: bytes) -> None: ...

    def next(self) -> bytes | None: ...


class ParsedHeaders:
    """A parsed request header block, with the method that it selects or the reason for rejecting the request.

    A request can be rejected in three ways, and each way has its own attribute:

    - ``reset`` is an HTTP/2 error code with which the stream is reset immediately.
    - ``abort`` is a response header block that is sent immediately to end the stream.
    - ``rejection`` is a gRPC status code and message with which the call fails once all received bytes have been
      parsed.

    If none of these attributes is set, the request is accepted, and the attribute ``handler`` is the Method that serves
    it. If the attribute ``fast_path`` is true, connection.py may use its fast path for HEADERS frames to open the call.
    """

    __slots__ = (
        "abort",
        "compress",
        "content_length",
        "fast_path",
        "frame_prefix",
        "handler",
        "metadata",
        "method",
        "new_reader",
        "phase",
        "rejection",
        "reset",
        "response_block",
        "timeout",
        "trailers_only_prefix",
    )

    metadata: Metadata
    method: Method
    handler: Method
    """``method``, or a wrapper around it for calls with these headers. Its ``start`` may change."""
    new_reader: Callable[[], BodyReader]

    def __init__(self) -> None:
        self.reset: ErrorCode | None = None
        self.abort: bytes | None = None
        self.rejection: tuple[int, str] | None = None
        self.fast_path = False
        self.phase = CallPhase.GENERAL
        self.compress = False
        self.content_length: int | None = None
        """The value of the content-length header, or None if the request has no such header."""
        self.timeout: float | None = None
        """The grpc-timeout in seconds, if it is one of the fields that repeat with the block."""
        self.set_response_headers(CONTENT_TYPE, None)

    def set_response_headers(self, content_type: bytes, encoding: bytes | None) -> None:
        self.trailers_only_prefix = response_block(200, content_type)
        self.response_block = response_block(200, content_type, encoding)
        self.frame_prefix = headers_frame_prefix(self.response_block)
        self.compress = encoding is not None
