"""Single calls at single members, as raw gRPC and HTTP: status and text count here, and no client may repeat them."""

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
    """Name of the status, and the reply's bytes or the error's text; ``method`` as in ``KV/Range``."""
    with grpc.insecure_channel(endpoint) as channel:
        unary = channel.unary_unary(_path(method), type(request).SerializeToString, bytes)
        try:
            return OK, unary(request, timeout=seconds, metadata=metadata)
        except grpc.RpcError as error:
            return error.code().name, error.details()


def stream(endpoint: str, method: str, request: Any, metadata: Any = (), seconds: float = SECONDS) -> tuple[str, Any]:
    """The same of a stream: its first message, or how it ended without one."""
    with grpc.insecure_channel(endpoint) as channel:
        opened = channel.stream_stream(_path(method), type(request).SerializeToString, bytes)
        try:
            return OK, next(opened(iter([request]), timeout=seconds, metadata=metadata))
        except grpc.RpcError as error:
            return error.code().name, error.details()


def end_of(endpoint: str, method: str, request: Any, metadata: Any = (), seconds: float = SECONDS) -> tuple[str, Any]:
    """How a stream ends, whatever comes before."""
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
    """Puts, one after the other; etcdctl would need 40 ms of CPU for each."""
    with grpc.insecure_channel(endpoint) as channel:
        put = channel.unary_unary(_path("KV/Put"), rpc.PutRequest.SerializeToString)
        for key, value in pairs:
            put(rpc.PutRequest(key=key.encode(), value=value.encode()), timeout=SECONDS)


def get(endpoint: str, path: str) -> tuple[int, str]:
    """Status and body of a GET."""
    try:
        with urllib.request.urlopen(f"http://{endpoint}{path}", timeout=SECONDS) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def _path(method: str) -> str:
    return f"/{method}" if "." in method else f"/etcdserverpb.{method}"
