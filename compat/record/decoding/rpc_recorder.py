"""Turn the messages of one RPC into records, and find out which user sent the RPC."""

from __future__ import annotations

import json
from base64 import urlsafe_b64decode
from collections import OrderedDict
from contextlib import suppress
from typing import Final, NamedTuple

from google.protobuf.message import DecodeError
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.traffic_recording.block_encoder import CallLog
from pyetcd.traffic_recording.recorded_rpcs import METHODS
from pyetcd.traffic_recording.records import NO_STATUS, Origin

from ..console_output import Warnings

AUTHENTICATE: Final = "/etcdserverpb.Auth/Authenticate"
MAX_MESSAGE_BYTES: Final = 256 << 20
TOO_LARGE: Final = f"a message is larger than {MAX_MESSAGE_BYTES >> 20} MiB"
MAX_TOKENS: Final = 50_000
MAX_TEXT: Final = 256
Headers = dict[bytes, bytes]
"""The first value of each header, by its lowercase name."""


class Undecodable(Exception):
    """The error for traffic that cannot be decoded. The message never quotes the traffic, which may contain secrets."""


class Peer(NamedTuple):
    """The addresses of the client and the member at the two ends of a connection.

    ``user`` is the common name in the certificate that the proxy presents for this client, or "" without a certificate.
    """

    client: str
    member: str
    user: str


class Sink:
    """The state that the decoders of all connections share, including the log to which they append records.

    Attributes:
        now: The time at which the proxy received the bytes that are being decoded.
        revision: The highest revision that any response to a unary KV request has reported.
    """

    def __init__(self, log: CallLog, warnings: Warnings) -> None:
        self.log = log
        self.now = 0.0
        self.undecoded_count = self.revision = 0
        self._warnings = warnings
        self._users: OrderedDict[bytes, str] = OrderedDict()  # by token, with the most recently used last

    def record_undecoded(self, client: str, reason: str) -> None:
        self.undecoded_count += 1
        self.log.undecoded(self.now, client, reason)
        self._warnings.warn(f"some traffic is forwarded but not recorded: {reason}", client=client)

    def origin(self, peer: Peer, path: str, protocol: str, metadata: Headers) -> Origin:
        """Return an Origin that describes which RPC method was called, and by which client and user.

        The user is identified by a token or a client certificate, as docs/protocol/auth.md#tokens-and-identity
        describes.
        """
        token = metadata.get(b"token", metadata.get(b"authorization"))
        if token is not None:
            user, credential = self._user(token.removeprefix(b"Bearer ")), "token"
        elif peer.user and protocol == "grpc":
            user, credential = peer.user, "certificate"
        else:
            user = credential = ""
        agent, version = (text(metadata.get(name, b"")) for name in (b"user-agent", b"client-api-version"))
        require_leader = metadata.get(b"hasleader") == b"true"
        return Origin(path, peer.client, user, credential, agent, protocol, peer.member, require_leader, version)

    def remember_token(self, request: bytes, response: bytes) -> None:
        """Remember which user owns the token in a successful Authenticate response."""
        with suppress(DecodeError):
            token = rpc.AuthenticateResponse.FromString(response).token
            self._users[token.encode()] = rpc.AuthenticateRequest.FromString(request).name
        if len(self._users) > MAX_TOKENS:
            self._users.popitem(last=False)

    def _user(self, token: bytes) -> str:
        if token in self._users:
            self._users.move_to_end(token)
            return self._users[token]
        try:  # A JWT names its user. The member checks the signature, and rejects the request if it is invalid.
            _, claims, _ = token.split(b".")
            name = json.loads(urlsafe_b64decode(claims + b"=="))["username"]
        except (ValueError, LookupError, TypeError, RecursionError):
            return ""
        return name[:MAX_TEXT] if isinstance(name, str) else ""


class RpcRecorder:
    """Records the messages and the status of one RPC.

    A unary RPC is recorded when it ends. The messages of a streaming RPC are recorded as they arrive.
    """

    __slots__ = ("_began", "_request", "_response", "_sink", "_stream", "has_ended", "method", "origin")

    def __init__(self, sink: Sink, origin: Origin) -> None:
        self.origin = origin
        self.method = METHODS.get(origin.path) if origin.protocol != "http" else None
        self.has_ended = False
        self._sink = sink
        self._began = sink.now
        self._request: bytes | None = None
        self._response = b""
        self._stream = sink.log.open_stream(origin, sink.now) if self.method and self.method.is_streaming else 0

    def message(self, body: bytes, is_response: bool) -> None:
        if self._stream:
            self._sink.log.message(self._stream, self._sink.now, body, is_response)
        elif is_response:
            self._response = body
        elif self._request is None:
            self._request = body

    def end(self, code: int, error: str = "") -> None:
        if self.has_ended:
            return
        if self._request is None and self.method and not self._stream and code != NO_STATUS:
            self.abandon("the member responded before the request was complete")
            return
        self.has_ended, sink = True, self._sink
        if self._stream:
            sink.log.close_stream(self._stream, sink.now, code, error)
            return
        sink.log.call(self.origin, self._began, sink.now, self._request or b"", self._response, code, error)
        if code == 0 and self.origin.path == AUTHENTICATE:
            sink.remember_token(self._request or b"", self._response)
        elif code == 0 and self.origin.path.startswith("/etcdserverpb.KV/"):
            with suppress(DecodeError):  # Every response starts with a header.
                sink.revision = max(sink.revision, rpc.CompactionResponse.FromString(self._response).header.revision)

    def abandon(self, reason: str) -> None:
        """Stop recording this RPC. Other RPCs on the same connection are still recorded."""
        if not self.has_ended:
            self.has_ended = True
            if self._stream:
                self._sink.log.close_stream(self._stream, self._sink.now, NO_STATUS)
            self._sink.record_undecoded(self.origin.client, reason)


def text(value: bytes) -> str:
    return value[:MAX_TEXT].decode(errors="replace")
