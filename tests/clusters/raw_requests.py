"""Raw gRPC and HTTP requests to one member, without retries, for tests of exact status codes and messages."""

from __future__ import annotations

import urllib.error
import urllib.request
from collections.abc import Iterable
from typing import Any

import grpc

from pyetcd.pb import rpc_pb2 as rpc

SECONDS = 60
WITH_LEADER = (("hasleader", "true"),)
OK = "OK"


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
    return f"/{method}" if "." in method else f"/etcdserverpb.{method}"
