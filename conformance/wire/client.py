"""A grpcio client without serializers, which exposes the exact bytes of every message."""

from __future__ import annotations

import queue
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import TypeVar

import grpc
from google.protobuf.message import DecodeError, Message
from pyetcd.grpc_client.channel import KEEPALIVE, open_channel
from pyetcd.grpc_client.credentials import channel_credentials
from pyetcd.grpc_client.endpoints import Endpoint

from ..case_format.case import Outcome, ResponseMessage, Status
from ..case_format.schema import Rpc
from .auth import Login, with_authentication

OPTIONS = {"grpc.initial_reconnect_backoff_ms": 50, "grpc.max_reconnect_backoff_ms": 200}
"""Short reconnect delays, so that a restarted member is reached quickly."""
SMALL_WINDOW = {"grpc.http2.bdp_probe": 0, "grpc.http2.lookahead_bytes": 16384}
"""A fixed HTTP/2 flow control window. By default, gRPC accepts megabytes that the application has not read."""
MAX_RECORDED_BYTES = 4096
"""The size in bytes above which a message is kept as length and SHA-256."""

LOCAL_ERRORS = {"Locally cancelled by application!", "Deadline Exceeded"}
"""Status messages that grpcio generates locally, without a response from the server."""
CONNECTION_ERRORS = ("Stream removed", "Socket closed", "recvmsg:", "sendmsg:", "failed to connect")
"""The prefixes of grpcio's messages about a broken connection."""

_END = object()
ResponseT = TypeVar("ResponseT", bound=Message)


@dataclass(frozen=True, slots=True)
class Credentials:
    """How to connect to a server: the optional TLS files and the user.

    - ``plain`` disables TLS.
    - ``server_name`` is the name to expect in the server's certificate, if it differs from the host name.
    - ``login`` is the user to authenticate as. Without it, requests are anonymous or use the client certificate.
    """

    ca: str | None = None
    certificate: str | None = None
    key: str | None = None
    plain: bool = False
    server_name: str = ""
    login: Login | None = None

    def channel_credentials(self) -> grpc.ChannelCredentials | None:
        """Read the TLS files, and return the gRPC channel credentials.

        Raises BadCertificate if the TLS files are invalid or incomplete, and OSError if a TLS file cannot be read.
        """
        return None if self.plain else channel_credentials(self.ca, self.certificate, self.key)


PLAIN = Credentials(plain=True)


def connect(
    address: str, credentials: Credentials | None = None, keepalive: bool = False, small_window: bool = False
) -> grpc.Channel:
    """Open a channel with its own connection to ``host:port`` or ``unix:/path``.

    With ``keepalive``, the channel sends HTTP/2 pings while a call is idle.

    Raises BadCertificate if the TLS files are invalid or incomplete, and OSError if a TLS file cannot be read.
    """
    who = credentials or PLAIN
    endpoint = Endpoint(address, not who.plain, who.server_name)
    options = {**OPTIONS, **(KEEPALIVE if keepalive else {}), **(SMALL_WINDOW if small_window else {})}
    channel: grpc.Channel = open_channel(endpoint, who.channel_credentials(), options)
    return channel if who.login is None else with_authentication(channel, who.login)


def close_channel(channel: grpc.Channel) -> None:
    """Close a gRPC channel, waiting at most two seconds."""
    # Close on a daemon thread, because grpcio can hang forever after a badly timed Ctrl-C.
    closing = threading.Thread(target=channel.close, daemon=True)
    closing.start()
    closing.join(2)


class InvalidResponse(grpc.RpcError):  # type: ignore[misc]
    """A response that cannot be decoded, which fails the request as it does in any gRPC client."""

    def code(self) -> grpc.StatusCode:
        return grpc.StatusCode.INTERNAL

    def details(self) -> str:
        return "the response is not a valid protobuf message"


def decode(response_type: type[ResponseT], body: bytes) -> ResponseT:
    """Decode a response. Raises InvalidResponse."""
    try:
        return response_type.FromString(body)
    except DecodeError:
        raise InvalidResponse from None


def to_status(error: grpc.RpcError) -> Status:
    """Convert a gRPC error to a Status with the server's message and the name of the status code.

    The name is spelled as etcd spells it, for example ``InvalidArgument`` instead of ``INVALID_ARGUMENT``.
    """
    code = "".join(part.capitalize() for part in error.code().name.split("_"))
    code = {"Ok": "OK", "Cancelled": "Canceled"}.get(code, code)
    details = error.details() or ""
    return Status(code, None if details in LOCAL_ERRORS or details.startswith(CONNECTION_ERRORS) else details)


def describe_error(error: grpc.RpcError) -> str:
    status = to_status(error)
    return f"{status.code} {status.text or ''}".rstrip()


class Call:
    """A unary or streaming gRPC call.

    A background thread reads the responses into a queue. A test step can therefore check the order of the responses, or
    check that no response arrives within a timeout. A ``paused`` call reads nothing until ``resume``.
    """

    def __init__(
        self,
        channel: grpc.Channel,
        rpc: Rpc,
        request: bytes | None,
        metadata: list[tuple[str, str | bytes]],
        timeout: float | None,
        gzip: bool,
        *,
        paused: bool = False,
    ) -> None:
        self._responses: queue.SimpleQueue[object] = queue.SimpleQueue()
        self._requests: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
        self._stash: object | None = None
        self.status: Status | None = None
        self.accepts: Callable[[bytes], bool] = lambda body: True  # ``next`` drops the other messages
        self.pending_progress = 0  # progress requests from settle() that may still get a response
        compression = grpc.Compression.Gzip if gzip else None
        first = request if request is not None else b""
        if rpc.client_streams:
            if request is not None:
                self._requests.put(request)
            self._call = channel.stream_stream(rpc.path)(
                self._outgoing(), metadata=metadata, timeout=timeout, compression=compression
            )
        elif rpc.server_streams:
            self._call = channel.unary_stream(rpc.path)(
                first, metadata=metadata, timeout=timeout, compression=compression
            )
        else:
            self._call = channel.unary_unary(rpc.path).future(
                first, metadata=metadata, timeout=timeout, compression=compression
            )
        self._is_unary = rpc.unary
        if not paused:
            self.resume()

    def resume(self) -> None:
        threading.Thread(target=self._pull_unary if self._is_unary else self._pull, daemon=True).start()

    def _outgoing(self) -> Iterator[bytes]:
        while (body := self._requests.get()) is not None:
            yield body

    def _pull(self) -> None:
        try:
            for body in self._call:
                self._responses.put(body)
            self.status = Status("OK", "")
        except grpc.RpcError as error:
            self.status = to_status(error)
        self._requests.put(None)  # Ends the thread in which gRPC waits for the next request.
        self._responses.put(_END)

    def _pull_unary(self) -> None:
        try:
            self._responses.put(self._call.result())
            self.status = Status("OK", "")
        except grpc.RpcError as error:
            self.status = to_status(error)
        except grpc.FutureCancelledError:
            self.status = Status("Canceled")
        self._responses.put(_END)

    def send(self, body: bytes) -> None:
        self._requests.put(body)

    def half_close(self) -> None:
        self._requests.put(None)

    def cancel(self) -> None:
        self._call.cancel()
        self._requests.put(None)

    def next(self, timeout: float) -> bytes | None:
        """Return the next message, or None if the call has ended or the timeout expires."""
        deadline = time.monotonic() + timeout
        while (body := self._next(max(0, deadline - time.monotonic()))) is not None:
            if self.accepts(body):
                return body
        return None

    def _next(self, timeout: float) -> bytes | None:
        if self._stash is None:
            try:
                self._stash = self._responses.get(timeout=timeout)
            except queue.Empty:
                return None
        if self._stash is _END:
            return None
        body, self._stash = self._stash, None
        assert isinstance(body, bytes)
        return body

    @property
    def ended(self) -> bool:
        return self._stash is _END


def call_unary(
    channel: grpc.Channel,
    rpc: Rpc,
    request: bytes,
    metadata: list[tuple[str, str | bytes]],
    timeout: float | None,
    gzip: bool = False,
) -> tuple[list[bytes], Status]:
    """Make a blocking unary call, and return ``([response], status)``, or ``([], status)`` if the call fails.

    Unlike the class ``Call``, this function starts no background thread.
    """
    compression = grpc.Compression.Gzip if gzip else None
    try:
        body = channel.unary_unary(rpc.path)(request, metadata=metadata, timeout=timeout, compression=compression)
    except grpc.RpcError as error:
        return [], to_status(error)
    return [body], Status("OK", "")


def to_outcome(bodies: list[bytes], status: Status | None) -> Outcome:
    """Combine the serialized responses and the status of a call into an Outcome.

    For a unary call that got a response, the caller should pass None as ``status``, because a response implies OK.
    """
    return Outcome(tuple(ResponseMessage(body, len(body)) for body in bodies), status)
