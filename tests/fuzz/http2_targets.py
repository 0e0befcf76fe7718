"""Fuzz targets for the client port: HTTP/2 frames, header blocks, TLS ClientHello messages and WebSocket frames."""

from __future__ import annotations

import hpack

from pyetcd.api.http.json_gateway.websocket_frames import FrameReader, WebSocketError, frame
from pyetcd.transport.http2 import frames as f
from pyetcd.transport.http2.connection import Connection
from pyetcd.transport.tls.client_hello import hello_size, looks_like_tls, read_hello
from tests.fuzz.target import Target
from tests.transport.http2.peer import DOWN, ECHO, ROPE, UNARY, EchoRouter, headers, message

LARGEST_ANSWER = 1 << 20
WEBSOCKET_LIMIT = 1 << 16


def _greeting() -> bytes:
    return f.PREFACE + f.settings_frame({f.INITIAL_WINDOW_SIZE: 100})


def converse(data: bytes) -> None:
    """Feed an entire connection in two reads, and check that the output is bounded. The first byte sets the split."""
    connection = Connection(EchoRouter(), now=0.0, peer="fuzz")
    cut = data[0] * len(data) // 256 if data else 0
    sent = 0
    for number, piece in enumerate((_greeting(), data[1 : 1 + cut], data[1 + cut :])):
        connection.receive(piece, float(number))
        taken = connection.take_output()
        sent += len(taken) if isinstance(taken, bytes) else sum(map(len, taken))
    connection.tick(3.0)
    connection.lost()
    assert sent < LARGEST_ANSWER
    assert not connection.state.streams


def _conversation(path: bytes, body: bytes) -> bytes:
    block = hpack.Encoder().encode(headers(path, (b"grpc-timeout", b"5S")))
    return b"\x80" + f.header_frames(1, block, False) + f.frame(f.DATA, f.END_STREAM, 1, message(body))


def decode_headers(data: bytes) -> None:
    """Decode two header blocks that share an HPACK table. The first byte is the length of the first block."""
    connection = Connection(EchoRouter(), now=0.0, peer="fuzz")
    cut = data[0] if data else 0
    connection.receive(_greeting(), 0.0)
    for stream, block in ((1, data[1 : 1 + cut]), (3, data[1 + cut :])):
        connection.receive(f.frame(f.HEADERS, f.END_HEADERS | f.END_STREAM, stream, block), 0.0)
        connection.take_output()
    connection.lost()


def _blocks() -> bytes:
    encoder = hpack.Encoder()
    first = encoder.encode(headers(UNARY, (b"token", b"abc.1")))
    return bytes((len(first),)) + first + encoder.encode(headers(ECHO, (b"token", b"abc.1")))


def hello(data: bytes) -> None:
    if looks_like_tls(data) and hello_size(data) is not None:
        read_hello(data)


def websocket(data: bytes) -> None:
    reader = FrameReader(WEBSOCKET_LIMIT)
    reader.feed(data)
    try:
        while (found := reader.next()) is not None:
            assert len(found[1]) <= WEBSOCKET_LIMIT
    except WebSocketError as fault:
        assert 1000 <= fault.code < 5000


def _client_hello() -> bytes:
    name = b"\x00\x00\x00\x0e\x00\x0c\x00\x00\x09localhost"
    protocols = b"\x00\x10\x00\x05\x00\x03\x02h2"
    versions = b"\x00\x2b\x00\x05\x04\x03\x04\x03\x03"
    extensions = name + protocols + versions
    body = b"\x03\x03" + bytes(32) + b"\x00\x00\x02\x13\x01\x01\x00" + len(extensions).to_bytes(2, "big") + extensions
    shake = b"\x01" + len(body).to_bytes(3, "big") + body
    return b"\x16\x03\x01" + len(shake).to_bytes(2, "big") + shake


def _masked(kind: int, body: bytes) -> bytes:
    plain = frame(kind, body)
    return plain[:1] + bytes((plain[1] | 0x80,)) + plain[2 : -len(body)] + bytes(4) + body


TARGETS = (
    Target("frames", converse, tuple(_conversation(path, b"hello") for path in (UNARY, ECHO, DOWN, ROPE))),
    Target("headers", decode_headers, (_blocks(),)),
    Target("hello", hello, (_client_hello(),)),
    Target("websocket", websocket, (_masked(1, b'{"key":"YQ=="}'), _masked(9, b"ping"), _masked(8, b"\x03\xe8"))),
)
