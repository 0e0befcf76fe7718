"""A recorded request and its response as decoded messages."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from google.protobuf.message import DecodeError
from pyetcd.backup.value_format import escape_unprintable
from pyetcd.conformance.case_format.schema import RPCS
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.traffic_recording.records import Origin, UnaryCall

NAMES = {each.path: name for name, each in RPCS.items()}
MAX_NAME_LENGTH = 100


class DecodedCall:
    """A recorded request and its response, both decoded into protobuf messages.

    Attributes:
        rpc: The short name of the RPC, such as ``KV.Range``.
        request: The request. It is None if the RPC is unknown or if a message is malformed.
        response: The response. It is None if the request failed or if ``request`` is None.
    """

    __slots__ = ("call", "request", "response", "rpc")

    def __init__(self, call: UnaryCall) -> None:
        self.call = call
        self.rpc = rpc_name(call.origin)
        self.request: Any = None
        self.response: Any = None
        if method := RPCS.get(self.rpc):
            response = None if call.code else decode_response(self.rpc, call.response)
            if call.code or response is not None:
                self.request = decode(method.request, call.request)
                self.response = None if self.request is None else response

    @property
    def revision(self) -> int:
        """The revision in the response header, or 0 if there is none."""
        return int(self.response.header.revision) if hasattr(self.response, "header") else 0

    @property
    def key(self) -> bytes:
        """The first key that the request refers to, or empty bytes if the request has no key."""
        return next(keys_of(self.request), b"")


def rpc_name(origin: Origin) -> str:
    """Return the short name of a request's RPC, such as ``KV.Range``.

    For an unknown RPC or a plain HTTP request, return "gRPC" or "HTTP" followed by the start of the path.
    """
    if origin.protocol != "http" and origin.path in NAMES:
        return NAMES[origin.path]
    path = "HTTP " + "/".join(origin.path.split("/")[:3]) if origin.protocol == "http" else f"gRPC {origin.path}"
    return escape_unprintable(path[:MAX_NAME_LENGTH])


def decode(message_type: Any, body: bytes) -> Any:
    """Parse ``body`` as a protobuf message of ``message_type``. Return None if ``body`` is malformed."""
    try:
        return message_type.FromString(body)
    except (DecodeError, UnicodeError):
        return None


def decode_response(name: str, body: bytes) -> Any:
    """Decode a response of the RPC ``name``, or return None if ``body`` is malformed.

    The chunks of a RangeStream response are merged into one RangeResponse.
    """
    response = decode(RPCS[name].response, body)
    return getattr(response, "range_response", response)


def operations(request: Any) -> Iterator[Any]:
    """Yield ``request`` itself, followed by its nested parts.

    The parts of a transaction are its comparisons and the operations of both branches, at any depth. If an election
    request has a ``leader`` field, that field is yielded too.
    """
    yield request
    if isinstance(request, rpc.TxnRequest):
        yield from request.compare
        for operation in (*request.success, *request.failure):
            if kind := operation.WhichOneof("request"):
                yield from operations(getattr(operation, kind))
    elif hasattr(request, "leader"):  # The key of an election is in a nested message.
        yield request.leader


def keys_of(request: Any) -> Iterator[bytes]:
    """Yield the keys that a request refers to. For a range, yield its start key. For a lock, yield the lock's name."""
    for operation in operations(request):
        key = getattr(operation, "key", None) or getattr(operation, "name", None)
        if isinstance(key, bytes) and key:
            yield key
