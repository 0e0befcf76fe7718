"""A cluster client with failover between endpoints and automatic renewal of auth tokens."""

from __future__ import annotations

import ssl
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from copy import copy
from dataclasses import dataclass, field, replace
from typing import Any, TypeVar

import grpc

from pyetcd.command_line.redact_args import without_url_passwords
from pyetcd.grpc_client.bulk_call import BulkCall
from pyetcd.grpc_client.channel import KEEPALIVE, open_channel
from pyetcd.grpc_client.credentials import BadCertificate, channel_credentials
from pyetcd.grpc_client.endpoints import Endpoint, parse_endpoints
from pyetcd.grpc_client.https import https_context
from pyetcd.pb import rpc_pb2 as rpc

from .endpoint_check import AnyCluster, IdentityCheck
from .errors import SourceError, SourceLost, WrongCluster

T = TypeVar("T")
TIMEOUT = 7.0  # seconds for one unary call
LEADER_SECONDS = 0.5  # timeout for asking an endpoint whether it is the leader
RETRY_SECONDS = 15.0  # seconds for which a request is retried across the endpoints
RETRYABLE_CODES = {grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.CANCELLED}
IDENTITY_TIMEOUT_SECONDS = 3.0  # timeout for checking the identity of one endpoint
STATUS = "/etcdserverpb.Maintenance/Status"
AUTH_STATUS = "/etcdserverpb.Auth/AuthStatus"
RANGE = "/etcdserverpb.KV/Range"
TXN = "/etcdserverpb.KV/Txn"
ALARM = "/etcdserverpb.Maintenance/Alarm"
WATCH = "/etcdserverpb.Watch/Watch"
STALE_TOKEN_ERRORS = ("invalid auth token", "revision of auth store is old")
AUTH_ADVICE = "pass --user with a user that has the root role"
ERROR_HINTS = {
    "etcdserver: user name is empty": f"the cluster has authentication enabled; {AUTH_ADVICE}",
    "etcdserver: authentication failed, invalid user ID or password": "check the user name and password",
}
"""Explanations for the etcd errors that do not tell the user what to do."""
Metadata = list[tuple[str, str]]


@dataclass(frozen=True, slots=True)
class Access:
    """The credentials for a cluster: user, password and TLS files. An unset field is ""."""

    user: str = ""
    password: str = field(default="", repr=False)
    ca: str = ""
    certificate: str = ""
    key: str = ""

    def credentials(self) -> grpc.ChannelCredentials:
        """Return the credentials of a gRPC channel.  Raises SourceError, OSError."""
        try:
            return channel_credentials(self.ca, self.certificate, self.key)
        except BadCertificate as problem:
            raise SourceError(str(problem)) from None

    def context(self) -> ssl.SSLContext:
        """Return the TLS context for HTTP requests. Raises SourceError or OSError."""
        try:
            return https_context(self.ca, self.certificate, self.key)
        except BadCertificate as problem:
            raise SourceError(str(problem)) from None


class ClusterClient:
    """A thread-safe client for one cluster.

    ``endpoints`` have the same form as on the command line, with or without a scheme.
    """

    def __init__(self, endpoints: Sequence[str], access: Access | None = None) -> None:
        """Raises SourceError for an invalid endpoint or certificate, and OSError for an unreadable file."""
        self.access = access or Access()
        read = read_endpoints(endpoints, bool(self.access.ca or self.access.certificate))
        self._addresses = {each.target: each for each in read}
        self._channels = self._open_channels(read)
        self.endpoints = list(self._channels)
        self.patience = RETRY_SECONDS
        self.identity: IdentityCheck = AnyCluster()
        self.has_comparable_history = (
            True  # False if the mirror was copied key by key, so that history hashes cannot match.
        )
        self._current = 0
        self._tokens: dict[str, str] = {}  # by user
        self._lock = threading.Lock()

    def _open_channels(self, endpoints: Sequence[Endpoint]) -> dict[str, grpc.Channel]:
        """Return a gRPC channel for each endpoint, keyed by its gRPC target address."""
        credentials = self.access.credentials() if any(each.secure for each in endpoints) else None
        return {each.target: open_channel(each, credentials, KEEPALIVE) for each in dict.fromkeys(endpoints)}

    def close(self) -> None:
        for channel in self._channels.values():
            channel.close()

    def only(self, endpoint: str, patience: float = IDENTITY_TIMEOUT_SECONDS) -> ClusterClient:
        """Return a client for one endpoint that skips the identity check, for use by the check itself."""
        one = copy(self)
        one.endpoints, one._current = [endpoint], 0
        one.identity, one.patience = AnyCluster(), min(self.patience, patience)
        return one

    # -- endpoint selection -----------------------------------------------------------------------------------------

    @property
    def endpoint(self) -> str:
        """The endpoint in use."""
        return self.endpoints[self._current]

    def next_endpoint(self, failed: str) -> None:
        """Switch to the next endpoint, unless another thread has already switched away from ``failed``."""
        with self._lock:
            if self.endpoint == failed:
                self._current = (self._current + 1) % len(self.endpoints)

    def switch_to_leader(self) -> None:
        """Switch to the leader's endpoint if it responds promptly, so that writes do not have to be forwarded."""
        for endpoint in self.endpoints if len(self.endpoints) > 1 else ():
            try:
                body = self._send(endpoint, STATUS, rpc.StatusRequest(), self.metadata(endpoint), LEADER_SECONDS)
            except grpc.RpcError:
                continue
            status = rpc.StatusResponse.FromString(body)
            if status.leader == status.header.member_id:
                with self._lock:
                    self._current = self.endpoints.index(endpoint)
                return

    # -- authentication ---------------------------------------------------------------------------------------------

    def metadata(self, endpoint: str) -> Metadata:
        """Return the gRPC metadata for a request, which contains an auth token if a user is configured."""
        if not self.access.user:
            return []
        with self._lock:
            if self.access.user not in self._tokens:
                request = rpc.AuthenticateRequest(name=self.access.user, password=self.access.password)
                try:
                    body = self._send(endpoint, "/etcdserverpb.Auth/Authenticate", request, [], TIMEOUT)
                except grpc.RpcError as error:
                    if "authentication is not enabled" in details(error):
                        return []
                    raise
                self._tokens[self.access.user] = rpc.AuthenticateResponse.FromString(body).token
            return [("token", self._tokens[self.access.user])]

    def discard_tokens(self) -> None:
        with self._lock:
            self._tokens.clear()

    def log_in_as(self, user: str, password: str) -> None:
        """Switch to another user. An empty ``user`` sends requests without credentials."""
        with self._lock:
            self.access = replace(self.access, user=user, password=password)
            self._tokens.clear()

    # -- requests ---------------------------------------------------------------------------------------------------

    def call(
        self, path: str, request: Any, answer: Callable[[bytes], T], *, endpoint: str = "", timeout: float = TIMEOUT
    ) -> T:
        """Send a unary request to ``endpoint``, or to any endpoint, and retry for up to ``patience`` seconds.

        Raises grpc.RpcError for an error from the cluster, SourceLost if no endpoint responds, or WrongCluster.
        """
        began = time.monotonic()
        while True:
            target = endpoint or self.endpoint
            try:
                metadata = self._checked_metadata(target, path)
                return answer(self._send(target, path, request, metadata, min(timeout, self.patience)))
            except SourceLost as error:
                problem = str(error)
            except grpc.RpcError as error:
                self._raise_unless_retryable(error)
                problem = f"{target}: {details(error)}"
            if time.monotonic() > began + self.patience:  # ``patience`` can be lowered during the request
                raise SourceLost(problem)
            self.next_endpoint(target)
            time.sleep(0.1)

    def _raise_unless_retryable(self, error: grpc.RpcError) -> None:
        """Raise the error unless a retry might succeed."""
        if self._is_stale(error):
            self.discard_tokens()
        elif error.code() not in RETRYABLE_CODES:
            raise error

    def _checked_metadata(self, endpoint: str, path: str) -> Metadata:
        """Check the endpoint's identity, and return the metadata for a request to it. Raises WrongCluster."""
        try:
            self.identity.admit(endpoint, path)
        except WrongCluster:
            self.next_endpoint(endpoint)  # the other endpoints may belong to the right cluster
            raise
        return self.metadata(endpoint)

    def once(self, path: str, request: Any, answer: Callable[[bytes], T], timeout: float = TIMEOUT) -> T:
        """Send a request that must not be retried. Raises grpc.RpcError or WrongCluster."""
        target = self.endpoint
        return answer(self._send(target, path, request, self._checked_metadata(target, path), timeout))

    def _send(self, endpoint: str, path: str, request: Any, metadata: Metadata, timeout: float) -> bytes:
        method = self._channels[endpoint].unary_unary(path)
        try:
            body: bytes = method(request.SerializeToString(), metadata=metadata, timeout=timeout)
        except grpc.RpcError as error:
            self.met(endpoint, error)
            raise
        return body

    def met(self, endpoint: str, error: grpc.RpcError) -> None:
        """Record a failed request. After a lost connection, a different cluster may be at the same address."""
        if error.code() in RETRYABLE_CODES:
            self.identity.doubt(endpoint)

    def unauthenticated_header(self) -> rpc.ResponseHeader | None:
        """Return the current endpoint's response header from an unauthenticated request, or None if that fails."""
        try:
            body = self._send(self.endpoint, AUTH_STATUS, rpc.AuthStatusRequest(), [], IDENTITY_TIMEOUT_SECONDS)
        except grpc.RpcError:
            return None
        return rpc.AuthStatusResponse.FromString(body).header

    def many(self, path: str, requests: Sequence[Any], answer: Callable[[bytes], T]) -> list[T]:
        """Send unary requests of one kind to one endpoint, 100 at a time.

        Raises the same errors as ``call``, but does not retry.
        """
        responses: list[T] = []
        target = self.endpoint
        method, metadata = self._channels[target].unary_unary(path), self._checked_metadata(target, path)
        for start in range(0, len(requests), 100):
            batch = requests[start : start + 100]
            in_flight = [method.future(r.SerializeToString(), metadata=metadata, timeout=TIMEOUT) for r in batch]
            responses += [answer(future.result()) for future in in_flight]
        return responses

    def together(
        self, path: str, requests: Sequence[Any], answer: Callable[[bytes], T], timeout: float
    ) -> list[T | grpc.RpcError]:
        """Pipeline requests in order over one connection, without retries. Return each response or error."""
        target = self.endpoint
        method, metadata = self._channels[target].unary_unary(path), self._checked_metadata(target, path)
        in_flight = [method.future(r.SerializeToString(), metadata=metadata, timeout=timeout) for r in requests]
        responses = [future.exception() or answer(future.result()) for future in in_flight]
        for each in responses:
            if isinstance(each, grpc.RpcError):
                self.met(target, each)
        return responses

    def stream(self, path: str, requests: Iterator[bytes], timeout: float | None = None) -> Any:
        """Open a stream to the current endpoint, which yields bytes and has ``cancel``. Raises grpc.RpcError."""
        target = self.endpoint
        metadata = [*self._checked_metadata(target, path), ("hasleader", "true")]
        return self._channels[target].stream_stream(path)(requests, metadata=metadata, timeout=timeout)

    def bulk(self, path: str, request: Any) -> BulkCall:
        """Open a stream with a single request and many small responses, which are read in batches.

        Raises grpc.RpcError, SourceError or OSError.
        """
        address = self._addresses[self.endpoint]
        metadata = [*self._checked_metadata(address.target, path), ("hasleader", "true")]
        context = self.access.context() if address.secure else None
        return BulkCall(address, path, request.SerializeToString(), metadata, context)

    def download(self, path: str, request: Any, endpoint: str) -> Any:
        """Open a server-streaming RPC, which yields bytes."""
        method = self._channels[endpoint].unary_stream(path)
        return method(request.SerializeToString(), metadata=self._checked_metadata(endpoint, path))

    def _is_stale(self, error: grpc.RpcError) -> bool:
        return bool(self.access.user) and any(text in details(error) for text in STALE_TOKEN_ERRORS)

    def begin(self, path: str, message: bytes) -> Any:
        """Forward a client's request without a timeout, and return a future of the response bytes."""
        return self._channels[self.endpoint].unary_unary(path).future(message, metadata=self.metadata(self.endpoint))

    # -- common requests --------------------------------------------------------------------------------------------

    def status(self, endpoint: str = "") -> rpc.StatusResponse:
        return self.call(STATUS, rpc.StatusRequest(), rpc.StatusResponse.FromString, endpoint=endpoint)

    def range(self, request: rpc.RangeRequest) -> rpc.RangeResponse:
        return self.call(RANGE, request, rpc.RangeResponse.FromString)

    def revision(self) -> int:
        """Return the cluster's revision with a linearizable read, so it includes every write acknowledged earlier."""
        return self.range(rpc.RangeRequest(key=b"\0", count_only=True)).header.revision


def read_endpoints(given: Sequence[str], certificates: bool = False) -> list[Endpoint]:
    """Parse endpoints with ``parse_endpoints``. Raises SourceError."""
    try:
        return parse_endpoints(given, certificates)
    except ValueError as problem:
        raise SourceError(without_url_passwords(str(problem))) from None


def normalize_endpoint(endpoint: str) -> str:
    """Return an endpoint in the form that ClusterClient uses: host:port or unix:/path. Raises SourceError."""
    return read_endpoints([endpoint])[0].target


def details(error: grpc.RpcError) -> str:
    """Return the server's error message, with its explanation from MEANINGS if there is one."""
    message = str(error.details() or error.code().name)
    return f"{message} ({ERROR_HINTS[message]})" if message in ERROR_HINTS else message


def is_compacted(error: grpc.RpcError) -> bool:
    return "has been compacted" in details(error)


def is_unimplemented(error: grpc.RpcError) -> bool:
    """Return whether the cluster does not implement the RPC."""
    return error.code() is grpc.StatusCode.UNIMPLEMENTED
