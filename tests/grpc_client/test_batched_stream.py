"""Batched streams read many messages at a time, and return the same messages, status and errors as the gRPC library."""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import grpc
import pytest

from pyetcd.grpc_client import batched_stream
from pyetcd.grpc_client.batched_stream import BatchedStream
from pyetcd.grpc_client.endpoints import Endpoint, parse_endpoints
from pyetcd.grpc_client.https import https_context
from pyetcd.grpc_client.response_parser import CallEnded, Http2Call, ResponseParser
from pyetcd.launch.certificates import Authority
from pyetcd.transport.http2.frames import (
    CONTINUATION,
    DATA,
    END_HEADERS,
    HEADERS,
    PADDED,
    PREFIX,
    frame,
    goaway_frame,
    ping_frame,
    reset_frame,
    settings_frame,
)

SIZES = [0, 1, 100, 16_384, 70_000, 3_000_000, 5, *[300] * 3000]


@contextmanager
def streaming_server(address: str, credentials: grpc.ServerCredentials | None = None) -> Iterator[int]:
    """Run a server that streams one message for each size in SIZES and then fails the RPC with a status."""

    def speak(request: bytes, context: grpc.ServicerContext) -> Iterator[bytes]:
        metadata = dict(context.invocation_metadata())
        assert metadata["token"] == "abc"
        yield from (request * size for size in SIZES)
        context.abort(grpc.StatusCode.OUT_OF_RANGE, "it is über: 100 %")

    handler = grpc.unary_stream_rpc_method_handler(speak)
    server = grpc.server(ThreadPoolExecutor(1))
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("test", {"Speak": handler})])
    port = server.add_secure_port(address, credentials) if credentials else server.add_insecure_port(address)
    server.start()
    try:
        yield port
    finally:
        server.stop(None).wait()


def read_all(call: BatchedStream) -> tuple[list[int], CallEnded]:
    """Read the stream to its end. Return the sizes of all messages and the final status."""
    sizes = []
    with pytest.raises(CallEnded) as ending:
        for messages in call:
            sizes += [len(each) for each in messages]
            assert all(not each.strip(b"x") for each in messages)
    return sizes, ending.value


def test_batched_stream_receives_every_message_and_the_status() -> None:
    with streaming_server("127.0.0.1:0") as port:
        call = BatchedStream(Endpoint(f"127.0.0.1:{port}", False), "/test/Speak", b"x", [("token", "abc")], pause=0.01)
        sizes, ending = read_all(call)
    assert sizes == SIZES
    assert (ending.code(), ending.details()) == (grpc.StatusCode.OUT_OF_RANGE, "it is über: 100 %")


def test_batched_stream_works_with_mutual_tls(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    own, client = authority.issue("server", ips=["127.0.0.1"]), authority.issue("client")
    pairs = [(Path(own.key).read_bytes(), Path(own.cert).read_bytes())]
    shown = grpc.ssl_server_credentials(pairs, Path(authority.file).read_bytes(), require_client_auth=True)
    with streaming_server("127.0.0.1:0", shown) as port:
        there = Endpoint(f"127.0.0.1:{port}", True)
        context = https_context(authority.file, client.cert, client.key)
        assert read_all(BatchedStream(there, "/test/Speak", b"x", [("token", "abc")], context, 0.01))[0] == SIZES
        with pytest.raises(CallEnded, match="CERTIFICATE_VERIFY_FAILED"):
            BatchedStream(there, "/test/Speak", b"x", context=https_context(Authority(tmp_path / "other").file))


def test_batched_stream_connects_through_unix_socket(tmp_path: Path) -> None:
    path = tmp_path / "etcd:0"
    with streaming_server(f"unix:{path}"):
        call = BatchedStream(parse_endpoints(f"unix://{path}")[0], "/test/Speak", b"x", [("token", "abc")], pause=0.01)
        assert read_all(call)[0] == SIZES


def test_another_thread_can_cancel_a_blocked_call() -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        call = BatchedStream(Endpoint(f"127.0.0.1:{silent.getsockname()[1]}", False), "/test/Speak", b"x")
        threading.Timer(0.2, call.cancel).start()
        assert read_all(call)[1].code() is grpc.StatusCode.UNAVAILABLE


def test_call_fails_when_server_does_not_answer_ping(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(batched_stream, "SILENT_SECONDS", 0.1)
    monkeypatch.setattr(batched_stream, "PING_SECONDS", 0.1)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        call = BatchedStream(Endpoint(f"127.0.0.1:{silent.getsockname()[1]}", False), "/test/Speak", b"x")
        assert "did not respond to a keepalive ping" in read_all(call)[1].details()


def test_unreachable_server_fails_with_unavailable() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
    with pytest.raises(CallEnded) as refusal:
        BatchedStream(Endpoint(f"127.0.0.1:{port}", False), "/test/Speak", b"x")
    assert refusal.value.code() is grpc.StatusCode.UNAVAILABLE


MESSAGE = PREFIX.pack(0, 3) + b"abc"
BEGIN = settings_frame({})


@pytest.mark.parametrize("step", [1, 7, 1000])
def test_split_and_padded_frames_are_parsed(step: int) -> None:
    parser = ResponseParser()
    call = parser.calls[1] = Http2Call()
    data = b"".join(
        (
            *(BEGIN, ping_frame(b"12345678")),
            frame(HEADERS, 0, 1, b"\x88"),
            frame(CONTINUATION, END_HEADERS, 1, b"\x00\x01a\x01b"),
            *(frame(DATA, 0, 1, MESSAGE[:4]), frame(DATA, PADDED, 1, b"\x02" + MESSAGE[4:] + MESSAGE + b"\0\0")),
        )
    )
    for at in range(0, len(data), step):
        parser.feed(data[at : at + step])
    assert list(call.messages) == [b"abc", b"abc"] and call.status is None
    assert ping_frame(b"12345678", ack=True) in parser.output


@pytest.mark.parametrize(
    ("data", "said"),
    [
        (b"HTTP/1.1 400 Bad Request\r\n\r\n", "does not use HTTP/2"),
        (BEGIN + frame(HEADERS, END_HEADERS, 1, b"\x8d"), "HTTP status 404"),
        (BEGIN + frame(HEADERS, END_HEADERS, 1, b"\xff\xff\xff"), "cannot parse the server's response"),
        (BEGIN + frame(DATA, 0, 1, PREFIX.pack(1, 3) + b"abc"), "cannot parse the server's response"),
        (BEGIN + frame(DATA, 1, 1, MESSAGE), "without a gRPC status"),
        (BEGIN + reset_frame(1, 8), "error 8"),
        (BEGIN + goaway_frame(1, 11, b"too_many_pings"), "too_many_pings"),
    ],
)
def test_invalid_or_aborted_http2_response_fails_the_call_with_a_message_that_names_the_cause(
    data: bytes, said: str
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        call = BatchedStream(Endpoint(f"127.0.0.1:{listener.getsockname()[1]}", False), "/test/Speak", b"x", pause=0)
        with listener.accept()[0] as server, pytest.raises(CallEnded, match=said):
            server.sendall(data)
            server.shutdown(socket.SHUT_WR)
            list(call)
