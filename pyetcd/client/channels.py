"""Open grpcio channels and translate grpcio errors, for both the synchronous and the asyncio transport."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from reprlib import repr as short
from typing import Any, NamedTuple, Protocol

import grpc

from pyetcd.client.core.failures import ClientClosed
from pyetcd.grpc_client.channel import KEEPALIVE, shorten_connection_error
from pyetcd.grpc_client.credentials import channel_credentials
from pyetcd.grpc_client.endpoints import parse_endpoints
from pyetcd.grpc_client.reloading_channels import ReloadingChannel
from pyetcd.grpc_client.reloading_files import ReloadingFiles
from pyetcd.grpc_client.tls_failures import connection_hint

from .core.transport import DEADLINE_EXCEEDED, UNAVAILABLE, UNKNOWN, CallFailed, NotSent, Target

OPTIONS: list[tuple[str, int | str]] = [
    *KEEPALIVE.items(),
    ("grpc.min_reconnect_backoff_ms", 2_000),  # half of the request timeout, so another endpoint can be tried
    # Without a retry policy, gRPC repeats only requests that no server has processed, for example after a GOAWAY.
    ("grpc.enable_retries", 1),
    ("grpc.service_config_disable_resolution", 1),  # DNS must not supply a retry policy
    ("grpc.per_rpc_retry_buffer_size", 2 << 20),  # fits the largest request that etcd accepts by default
]
CONNECT_FAILURES = ("failed to connect to all addresses", "errors resolving ", "DNS resolution failed")
LOST = ("Stream removed", "Socket closed", "Connection reset", "Broken pipe", "GOAWAY", "ping timeout", "keepalive")
UNANSWERED = ("etcdserver: request timed out", "etcdserver: server stopped", "context deadline exceeded")


class Tls(NamedTuple):
    """TLS settings of a client. All files are in PEM format.

    The client rereads the files before it reconnects, and keeps a working connection. While a file is missing or
    invalid, or the key does not match the certificate, the client uses the last valid files that it has read.

    Attributes:
        ca: CA certificate that verifies the server's certificate. If None, the system's CAs are used.
        certificate: Client certificate for mutual TLS (mTLS). Requires ``key``.
        key: Private key of the client certificate. The key must not be encrypted.
        server_name: Name to expect in the server's certificate, if it differs from the endpoint's host.
    """

    ca: str | Path | None = None
    certificate: str | Path | None = None
    key: str | Path | None = None
    server_name: str = ""

    def credentials(self) -> grpc.ChannelCredentials:
        """Read the files and return them as gRPC channel credentials.

        Raises:
            OSError: If a file cannot be read.
            ValueError: If a certificate or key is invalid, or if only one of ``certificate`` and ``key`` is set.
        """
        return channel_credentials(self.ca, self.certificate, self.key)

    def options(self) -> list[tuple[str, int | str]]:
        """Return the gRPC channel options for checking the server's certificate against ``server_name``, if set."""
        return [("grpc.ssl_target_name_override", self.server_name)] if self.server_name else []


def validate_endpoints(endpoints: str | Iterable[str]) -> str | list[str]:
    """Return the endpoints as a string or a list of strings. Raises TypeError if they have another type."""
    if isinstance(endpoints, str):
        return endpoints
    argument = list(endpoints) if isinstance(endpoints, Iterable) else [endpoints]
    if not all(isinstance(each, str) for each in argument):
        raise TypeError(
            f"endpoints must be a string such as '127.0.0.1:2379' or a list of strings, got {short(endpoints)}"
        )
    return argument


class Places:
    """The endpoints of one client and their connection settings.

    If ``tls`` is set, every endpoint uses TLS, even an ``http://`` URL, so that no secret is sent unencrypted. Raises
    ValueError for an invalid endpoint or certificate.
    """

    def __init__(self, endpoints: str | Sequence[str], tls: Tls | None = None) -> None:
        if tls is not None and not hasattr(tls, "credentials"):
            raise TypeError(f"tls must be a pyetcd.client.Tls object or None, got {short(tls)}")
        found = parse_endpoints(validate_endpoints(endpoints), default_tls=tls is not None)
        self._endpoints = {each.target: each._replace(secure=each.secure or tls is not None) for each in found}
        self._tls = tls
        # Any object with the methods of Tls is accepted.
        settings = Tls() if tls is None else tls
        ca, self._certificate, key = (getattr(settings, name, None) for name in ("ca", "certificate", "key"))
        self._credentials = ReloadingFiles((ca, self._certificate, key), settings.credentials)
        if any(each.secure for each in self._endpoints.values()):
            with suppress(OSError):  # each connection rereads the files, so a missing file can appear later
                self._credentials.current()

    @property
    def targets(self) -> list[str]:
        """The endpoints as gRPC target strings."""
        return list(self._endpoints)

    def connect(
        self, target: str, library: Any = grpc, retire: Callable[[Any], object] = lambda channel: None
    ) -> ReloadingChannel:
        """Open a channel to ``target``. See ReloadingChannel for the other arguments.

        If the TLS files have never been usable, raises OSError if one cannot be read, or ValueError for their contents.
        """
        tls = self._tls
        options = dict(OPTIONS + tls.options() if tls else OPTIONS)
        return ReloadingChannel(self._endpoints[target], self._credentials, options, library, retire)

    def hint(self, target: str, text: str) -> str:
        """Return sentences to append to ``text``, which is grpcio's error for a failed connection to ``target``."""
        hint = connection_hint(text, self._endpoints[target].secure, self._certificate)
        if hint and (problem := self._credentials.problem):
            hint += f". The client still uses its earlier TLS files, because the current ones are unusable: {problem}"
        return hint


class Status(Protocol):
    """The interface of a grpcio error that provides the final status of a request."""

    def code(self) -> grpc.StatusCode: ...
    def details(self) -> str | None: ...


def to_call_failed(status: Status, target: Target, places: Places) -> CallFailed:
    """Convert the status of a failed grpcio call to a CallFailed exception.

    After a connection failure or a client-side timeout, the exception's message names the endpoint and the problem.
    Otherwise, the exception carries the server's message.
    """
    code, text = status.code().value[0], status.details() or ""
    if code == UNKNOWN and text.startswith(UNANSWERED):  # ``etcd grpc-proxy`` keeps the message, but not the code
        code = UNAVAILABLE
    if text.startswith(CONNECT_FAILURES):
        reason = shorten_connection_error(text).removesuffix(".") + places.hint(target.endpoint, text)
        return NotSent(code, f"{target.endpoint} cannot be reached: {reason}")
    if code == DEADLINE_EXCEEDED and "context" not in text:
        return CallFailed(code, f"{target.endpoint} did not respond within {target.timeout or 0:.3g} s")
    if any(sign in text for sign in LOST):
        return CallFailed(code, f"the connection to {target.endpoint} was lost")
    return CallFailed(code, text or f"the request to {target.endpoint} failed without an error message")


def metadata(target: Target) -> Iterable[tuple[str, str]]:
    """Return the gRPC metadata for a request.

    The ``hasleader`` header asks the member to reject the request immediately if the member has no leader. The client
    can then try another member. The ``pyetcd-background`` header tells a test server to save its one-time faults for
    the program's own requests.
    """
    headers = [("hasleader", "true")]
    if target.token:
        headers.append(("token", target.token))
    if target.background:
        headers.append(("pyetcd-background", "true"))
    return tuple(headers)


def client_closed_error() -> ClientClosed:
    """Return the exception to raise when a request is made on a closed client."""
    if sys.is_finalizing():
        return ClientClosed("the client is closed, because the interpreter is exiting. Use atexit instead of __del__")
    return ClientClosed("the client is closed")
