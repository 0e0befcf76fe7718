"""Authenticate as a user, and add the user's token to each request."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from typing import Any, NamedTuple

import grpc
from pyetcd.pb import rpc_pb2 as rpc

TOKEN_SECONDS = 60.0
"""A new token is requested after this many seconds. etcd's tokens expire after five minutes."""


class Login:
    """The name and password of a user, together with the user's current auth token."""

    def __init__(self, name: str, password: str) -> None:
        self.name = name
        self._password = password
        self._token = ""
        self._expires_at = 0.0
        self._lock = threading.Lock()

    def token(self, channel: grpc.Channel) -> str:
        """Return a token that is valid for a few more minutes. Raises grpc.RpcError."""
        with self._lock:
            if time.monotonic() > self._expires_at:
                self._token = self._authenticate(channel)
                self._expires_at = time.monotonic() + TOKEN_SECONDS
            return self._token

    def discard_token(self) -> None:
        """Discard the current token, so that the next request authenticates again.

        A restarted server may no longer accept the current token.
        """
        self._expires_at = 0.0

    def _authenticate(self, channel: grpc.Channel) -> str:
        request = rpc.AuthenticateRequest(name=self.name, password=self._password)
        call = channel.unary_unary("/etcdserverpb.Auth/Authenticate")
        return rpc.AuthenticateResponse.FromString(call(request.SerializeToString(), timeout=10)).token


class _Details(NamedTuple):
    """The call details that grpcio's interceptor interface requires."""

    method: str
    timeout: float | None
    metadata: Any
    credentials: Any
    wait_for_ready: bool | None
    compression: Any


class _TokenInterceptor(
    grpc.UnaryUnaryClientInterceptor,  # type: ignore[misc]
    grpc.UnaryStreamClientInterceptor,  # type: ignore[misc]
    grpc.StreamUnaryClientInterceptor,  # type: ignore[misc]
    grpc.StreamStreamClientInterceptor,  # type: ignore[misc]
):
    """A gRPC interceptor that adds the user's auth token to every call on a channel."""

    def __init__(self, channel: grpc.Channel, login: Login) -> None:
        self._channel, self._login = channel, login

    def _intercept(self, call: Callable[[Any, Any], Any], details: Any, request: Any) -> Any:
        metadata = [*(details.metadata or ()), ("token", self._login.token(self._channel))]
        rest = (details.credentials, details.wait_for_ready, details.compression)
        return call(_Details(details.method, details.timeout, metadata, *rest), request)

    intercept_unary_unary = intercept_unary_stream = intercept_stream_unary = intercept_stream_stream = _intercept


def with_authentication(channel: grpc.Channel, login: Login) -> grpc.Channel:
    """Wrap a channel so that its requests are authenticated as this user."""
    return grpc.intercept_channel(channel, _TokenInterceptor(channel, login))
