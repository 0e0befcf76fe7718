"""Raw gRPC and HTTP requests to one member, without retries, for tests of exact status codes and messages."""

from __future__ import annotations

import urllib.error
import urllib.request
from collections.abc import Iterable
from typing import Any, Self

import grpc

from pyetcd.pb import rpc_pb2 as rpc

SECONDS = 60
WITH_LEADER = (("hasleader", "true"),)
OK = "OK"
OPTIONS = (
    ("grpc.enable_retries", 0),
    ("grpc.use_local_subchannel_pool", 1),  # Channels never share a connection.
    ("grpc.max_receive_message_length", -1),
)


class Connection:
    """A dedicated gRPC connection. A failed request raises grpc.RpcError."""

    def __init__(
        self,
        endpoint: str,
        *,
        credentials: Any = None,
        options: Any = (),
        wait_for_ready: bool = False,
        timeout: float = SECONDS,
    ) -> None:
        self.credentials, self._options = credentials, [*OPTIONS, *options]
        self._wait_for_ready, self._timeout = wait_for_ready, timeout
        self.metadata: list[tuple[str, str]] = []
        self.move(endpoint)

    def move(self, endpoint: str) -> None:
        """Send later requests to ``endpoint``. Requests in flight continue on the previous channel."""
        self.endpoint = endpoint
        if self.credentials is None:
            self.channel = grpc.insecure_channel(endpoint, self._options)
        else:
            self.channel = grpc.secure_channel(endpoint, self.credentials, self._options)

    def close(self) -> None:
        self.channel.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def call(self, method: str, request: Any, answer: Any = None, timeout: float | None = None) -> Any:
        """Call a method such as ``KV/Put``. Return a message of the class ``answer``, or bytes if it is None."""
        send = self._unary(method, request, answer)
        return send(request, timeout or self._timeout, self.metadata, wait_for_ready=self._wait_for_ready)

    def start(self, method: str, request: Any, answer: Any, metadata: Any = ()) -> Any:
        """Send a request as ``call`` does, but return a future."""
        send = self._unary(method, request, answer).future
        return send(request, self._timeout, [*self.metadata, *metadata], wait_for_ready=self._wait_for_ready)

    def _unary(self, method: str, request: Any, answer: Any) -> Any:
        return self.channel.unary_unary(_path(method), type(request).SerializeToString, answer and answer.FromString)


class KeyValueClient(Connection):
    """A connection with shortcuts for common key-value and lease requests."""

    def put(self, key: bytes, value: bytes, lease: int = 0) -> int:
        request = rpc.PutRequest(key=key, value=value, lease=lease)
        return int(self.call("KV/Put", request, rpc.PutResponse).header.revision)

    def delete(self, key: bytes, end: bytes = b"") -> int:
        request = rpc.DeleteRangeRequest(key=key, range_end=end)
        return int(self.call("KV/DeleteRange", request, rpc.DeleteRangeResponse).header.revision)

    def get_all(self, revision: int = 0) -> rpc.RangeResponse:
        request = rpc.RangeRequest(key=b"\0", range_end=b"\0", revision=revision)
        return self.call("KV/Range", request, rpc.RangeResponse)

    def revision(self) -> int:
        return int(
            self.call("KV/Range", rpc.RangeRequest(key=b"x", count_only=True), rpc.RangeResponse).header.revision
        )

    def compact(self, revision: int) -> None:
        self.call("KV/Compact", rpc.CompactionRequest(revision=revision, physical=True), rpc.CompactionResponse)

    def grant(self, ttl: int, lease: int = 0) -> int:
        return int(self.call("Lease/LeaseGrant", rpc.LeaseGrantRequest(TTL=ttl, ID=lease), rpc.LeaseGrantResponse).ID)

    def revoke(self, lease: int) -> None:
        self.call("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=lease), rpc.LeaseRevokeResponse)

    def renew(self, lease: int) -> rpc.LeaseKeepAliveResponse:
        request = rpc.LeaseKeepAliveRequest(ID=lease).SerializeToString()
        stream = self.channel.stream_stream(_path("Lease/LeaseKeepAlive"))(iter([request]), timeout=SECONDS)
        return rpc.LeaseKeepAliveResponse.FromString(next(stream))

    def time_to_live(self, lease: int) -> rpc.LeaseTimeToLiveResponse:
        request = rpc.LeaseTimeToLiveRequest(ID=lease, keys=True)
        return self.call("Lease/LeaseTimeToLive", request, rpc.LeaseTimeToLiveResponse)

    def hash_kv(self, revision: int = 0) -> rpc.HashKVResponse:
        request = rpc.HashKVRequest(revision=revision)
        return self.call("Maintenance/HashKV", request, rpc.HashKVResponse)


def call(endpoint: str, method: str, request: Any, metadata: Any = (), seconds: float = SECONDS) -> tuple[str, Any]:
    """Send a unary request to a method such as ``KV/Range``.

    Return the status name, and the response bytes or the error message.
    """
    with grpc.insecure_channel(endpoint) as channel:
        unary = channel.unary_unary(_path(method), type(request).SerializeToString, bytes)
        try:
            return OK, unary(request, timeout=seconds, metadata=metadata)
        except grpc.RpcError as error:
            return error.code().name, error.details()


def stream(endpoint: str, method: str, request: Any, metadata: Any = (), seconds: float = SECONDS) -> tuple[str, Any]:
    """Open a stream. Return the status name, and the first response or the error message."""
    with grpc.insecure_channel(endpoint) as channel:
        opened = channel.stream_stream(_path(method), type(request).SerializeToString, bytes)
        try:
            return OK, next(opened(iter([request]), timeout=seconds, metadata=metadata))
        except grpc.RpcError as error:
            return error.code().name, error.details()


def stream_status(
    endpoint: str, method: str, request: Any, metadata: Any = (), seconds: float = SECONDS
) -> tuple[str, Any]:
    """Read a stream to its end, and return its final status name and error message."""
    with grpc.insecure_channel(endpoint) as channel:
        opened = channel.stream_stream(_path(method), type(request).SerializeToString, bytes)
        messages = opened(iter([request]), timeout=seconds, metadata=metadata)
        try:
            for _ in messages:
                pass
        except grpc.RpcError as error:
            return error.code().name, error.details()
        return OK, ""


def put_all(endpoint: str, pairs: Iterable[tuple[str, str]]) -> None:
    """Write key-value pairs sequentially. etcdctl would use 40 ms of CPU time for each put."""
    with grpc.insecure_channel(endpoint) as channel:
        put = channel.unary_unary(_path("KV/Put"), rpc.PutRequest.SerializeToString)
        for key, value in pairs:
            put(rpc.PutRequest(key=key.encode(), value=value.encode()), timeout=SECONDS)


def get(endpoint: str, path: str) -> tuple[int, str]:
    """Send an HTTP GET request, and return the status code and the body."""
    try:
        with urllib.request.urlopen(f"http://{endpoint}{path}", timeout=SECONDS) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def _path(method: str) -> str:
    return "/" + method.removeprefix("/") if "." in method else f"/etcdserverpb.{method}"
