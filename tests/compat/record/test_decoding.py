"""The decoder finds the same requests however the bytes are split, and survives traffic that it cannot decode."""

from __future__ import annotations

import gzip
import json
import random
from base64 import urlsafe_b64encode
from collections.abc import Sequence
from pathlib import Path

import pytest
from hpack import Encoder
from pyetcd.compat.record.console_output import Warnings
from pyetcd.compat.record.decoding.connections import Decoder
from pyetcd.compat.record.traffic_tap import CONNECTED, DISCONNECTED, EVENT, FROM_CLIENT, FROM_MEMBER

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.gateway_url_paths import GATEWAY_PATHS
from pyetcd.traffic_recording.reader import Recording
from pyetcd.traffic_recording.recorded_rpcs import METHODS
from pyetcd.traffic_recording.records import (
    NO_STATUS,
    Origin,
    StreamClosed,
    StreamMessage,
    StreamOpened,
    UnaryCall,
    Undecoded,
)
from pyetcd.traffic_recording.writer import RecordingWriter
from pyetcd.transport.http2 import frames

PUT, WATCH, LOGIN = "/etcdserverpb.KV/Put", "/etcdserverpb.Watch/Watch", "/etcdserverpb.Auth/Authenticate"
REQUEST = rpc.PutRequest(key=b"k", value=b"v").SerializeToString()
RESPONSE = rpc.PutResponse(header=rpc.ResponseHeader(revision=2)).SerializeToString()
PUT_JSON, PUT_RESULT = b'{"key": "aw==", "value": "dg==", "unknown": 1}', b'{"header":{"revision":"2"}}'
Traffic = Sequence[tuple[int, bytes]]


def decode(directory: Path, *connections: Traffic, piece: int = 1 << 20, user: str = "") -> list:
    """Return the records for the traffic, which arrives in pieces of at most ``piece`` bytes."""
    writer = RecordingWriter(directory, compress=False)
    writer.start(recorder="proxy", server_version="3.7.1", revision=1)
    decoder = Decoder(writer.calls, Warnings())
    for number, traffic in enumerate(connections):
        events = [(CONNECTED, json.dumps({"client": "client", "member": "member", "user": user}).encode())]
        events += [(kind, data[at : at + piece]) for kind, data in traffic for at in range(0, len(data), piece)]
        stream = b"".join(
            EVENT.pack(kind, number, 0, len(data)) + data for kind, data in [*events, (DISCONNECTED, b"")]
        )
        for at in range(0, len(stream), 1000):
            decoder.feed(stream[at : at + 1000])
    writer.close("done")
    return list(Recording(directory).calls())[:-1]


class Http2:
    """Builds the traffic of an HTTP/2 connection on which the member speaks first."""

    def __init__(self) -> None:
        self.traffic = [(FROM_MEMBER, frames.settings_frame({})), (FROM_CLIENT, frames.PREFACE)]
        self._encoders = {FROM_CLIENT: Encoder(), FROM_MEMBER: Encoder()}

    def headers(self, kind: int, stream: int, fields: dict[str, str], end: bool = False) -> None:
        block = self._encoders[kind].encode(list(fields.items()))
        self.traffic.append((kind, frames.header_frames(stream, block, end, max_frame=20)))

    def open(self, stream: int, path: str, **metadata: str) -> None:
        self.headers(FROM_CLIENT, stream, {":path": path, "content-type": "application/grpc", **metadata})

    def message(self, kind: int, stream: int, body: bytes, compressed: bool = False) -> None:
        payload = b"\2" + frames.PREFIX.pack(compressed, len(body)) + body + b"\0\0"
        self.traffic.append((kind, frames.frame(frames.DATA, frames.PADDED, stream, payload)))

    def finish(self, stream: int, code: int = 0, message: str = "") -> None:
        self.headers(FROM_MEMBER, stream, {"grpc-status": str(code), "grpc-message": message}, end=True)

    def call(self, stream: int, path: str, request: bytes, response: bytes, **metadata: str) -> None:
        self.open(stream, path, **metadata)
        self.message(FROM_CLIENT, stream, request)
        self.message(FROM_MEMBER, stream, response)
        self.finish(stream)


def post(path: str, body: bytes, headers: str = "") -> tuple[int, bytes]:
    return FROM_CLIENT, f"POST {path} HTTP/1.1\r\nContent-Length: {len(body)}\r\n{headers}\r\n".encode() + body


def respond(body: bytes, status: int = 200) -> tuple[int, bytes]:
    return FROM_MEMBER, f"HTTP/1.1 {status} X\r\nContent-Length: {len(body)}\r\n\r\n".encode() + body


def chunk(data: bytes) -> bytes:
    return b"%x\r\n%b\r\n" % (len(data), data)


@pytest.mark.parametrize("piece", [1, 7, 1 << 20])
def test_interleaved_grpc_streams_are_decoded_from_input_chunks_of_any_size(tmp_path: Path, piece: int) -> None:
    http = Http2()
    http.open(1, WATCH, hasleader="true")
    http.open(3, PUT, **{"user-agent": "app"})
    http.message(FROM_CLIENT, 1, b"create")
    http.message(FROM_CLIENT, 3, gzip.compress(REQUEST), compressed=True)
    http.message(FROM_MEMBER, 3, RESPONSE)
    http.finish(3)
    http.message(FROM_MEMBER, 1, b"event")
    http.open(5, PUT)
    http.message(FROM_CLIENT, 5, REQUEST)
    http.traffic.append((FROM_CLIENT, frames.reset_frame(5, 8)))
    http.finish(5, 9, "no%20space")  # This late response changes the header table.
    http.open(7, PUT)
    http.message(FROM_CLIENT, 7, b"")
    http.finish(7, 9, "no%20space")

    put = Origin(PUT, "client", member="member")
    assert [(type(each), *each[2:]) for each in decode(tmp_path, http.traffic, piece=piece)] == [
        (StreamOpened, Origin(WATCH, "client", member="member", require_leader=True)),
        (StreamMessage, False, b"create"),
        (UnaryCall, put._replace(user_agent="app"), REQUEST, RESPONSE, 0, ""),
        (StreamMessage, True, b"event"),
        (UnaryCall, put, REQUEST, b"", NO_STATUS, ""),
        (UnaryCall, put, b"", b"", 9, "no space"),
        (StreamClosed, NO_STATUS, ""),
    ]


def test_recording_identifies_the_user_by_token_in_preference_to_the_certificate(
    tmp_path: Path,
) -> None:
    """The recording contains no passwords or tokens."""
    login, http = Http2(), Http2()
    request = rpc.AuthenticateRequest(name="alice", password="SECRET").SerializeToString()
    login.call(1, LOGIN, request, rpc.AuthenticateResponse(token="SECRET.1").SerializeToString())
    jwt = "SECRET." + urlsafe_b64encode(b'{"username":"bob"}').decode().rstrip("=") + ".SECRET"
    tokens = [{"token": "SECRET.1"}, {"authorization": f"Bearer {jwt}"}, {"token": "SECRET.2"}, {}]
    for number, metadata in enumerate(tokens):
        http.call(2 * number + 1, PUT, REQUEST, RESPONSE, **metadata)
    gateway = [post("/v3/kv/put?p=SECRET", PUT_JSON, "Authorization: SECRET.1\r\n"), respond(PUT_RESULT)]
    gateway += [post("/v3/kv/put", PUT_JSON), respond(PUT_RESULT)]
    gateway += [post("/v3/auth/authenticate", b'{"password": ["SECRET"]}'), respond(b'{"message":"SECRET"}', 400)]

    _, *calls, malformed = decode(tmp_path, login.traffic, http.traffic, gateway, user="carol")
    assert [(each.origin.user, each.origin.credential) for each in calls] == [
        ("alice", "token"), ("bob", "token"), ("", "token"), ("carol", "certificate"), ("alice", "token"), ("", ""),
    ]  # fmt: skip
    assert isinstance(malformed, Undecoded) and b"SECRET" not in (tmp_path / "calls.bin").read_bytes()


def test_request_is_recorded_as_undecodable_if_the_server_rejects_it_before_the_body_arrives(
    tmp_path: Path,
) -> None:
    """The request must not be recorded as an empty request."""
    http = Http2()
    http.open(1, PUT)
    http.traffic.append((FROM_CLIENT, frames.frame(frames.DATA, 0, 1, frames.PREFIX.pack(0, 5 << 20))))
    http.finish(1, 8, "too large")
    http.call(3, PUT, REQUEST, RESPONSE)
    assert [type(each) for each in decode(tmp_path, http.traffic)] == [Undecoded, UnaryCall]


@pytest.mark.parametrize("piece", [1, 1 << 20])
def test_pipelined_http_requests_are_converted_to_protobuf(tmp_path: Path, piece: int) -> None:
    chunked = b"POST /v3beta/kv/put HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n" + chunk(PUT_JSON) + chunk(b"")
    traffic = [
        (FROM_CLIENT, chunked + b"HEAD /health?x=1 HTTP/1.1\r\n\r\n"),
        post("/v3/kv/put", b""),
        post("/v3/kv/put", b'{"key": "!!"}'),
        post("/v3/kv/put", PUT_JSON),
        (FROM_MEMBER, b"HTTP/1.1 100 Continue\r\n\r\n"),
        respond(PUT_RESULT),
        (FROM_MEMBER, b"HTTP/1.1 405 No\r\nContent-Length: 9\r\n\r\n"),
        respond(b'{"code": 3, "message": "etcdserver: key is not provided"}', 400),
        respond(b'{"code": 3, "message": "proto: invalid value"}', 400),
        (FROM_MEMBER, b"HTTP/1.0 200 OK\r\n\r\n" + PUT_RESULT),
    ]
    put, health, empty, malformed, until_close = decode(tmp_path, traffic, piece=piece)
    origin = Origin(PUT, "client", protocol="json", member="member")
    assert put[2:] == until_close[2:] == (origin, REQUEST, RESPONSE, 0, "")
    assert health[2:] == (origin._replace(path="/health", protocol="http"), b"", b"", 2, "HTTP status 405")
    assert empty[3:] == (b"", b"", 3, "etcdserver: key is not provided")
    assert isinstance(malformed, Undecoded)


@pytest.mark.parametrize("piece", [1, 1 << 20])
def test_gateway_stream_is_recorded_message_by_message(tmp_path: Path, piece: int) -> None:
    lines = b'{"result":{"ID":"1","TTL":"5"}}\n{"error":{"grpc_code":14,"message":"gone"}}'
    traffic = [
        post("/v3/lease/keepalive", b'{"ID": 1} {"ID": "2"}\n'),
        (FROM_MEMBER, b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n" + chunk(lines) + chunk(b"")),
    ]
    assert [each[2:] for each in decode(tmp_path, traffic, piece=piece)[1:]] == [
        (False, rpc.LeaseKeepAliveRequest(ID=1).SerializeToString()),
        (False, rpc.LeaseKeepAliveRequest(ID=2).SerializeToString()),
        (True, rpc.LeaseKeepAliveResponse(ID=1, TTL=5).SerializeToString()),
        (14, "gone"),
    ]


def test_gateway_request_over_http2_is_decoded(tmp_path: Path) -> None:
    http = Http2()
    http.headers(FROM_CLIENT, 1, {":method": "POST", ":path": "/v3/kv/put"})
    http.traffic.append((FROM_CLIENT, frames.frame(frames.DATA, frames.END_STREAM, 1, PUT_JSON)))
    http.headers(FROM_MEMBER, 1, {":status": "200"})
    http.traffic.append((FROM_MEMBER, frames.frame(frames.DATA, frames.END_STREAM, 1, PUT_RESULT)))
    (call,) = decode(tmp_path, http.traffic)
    assert (call.origin.protocol, call.request, call.response) == ("json", REQUEST, RESPONSE)


@pytest.mark.parametrize(
    ("traffic", "reason"),
    [
        ([(FROM_CLIENT, b"\x16\x03\x01")], "uses TLS"),
        ([(FROM_CLIENT, b"SECRET\r\n")], "does not follow"),
        ([(FROM_CLIENT, frames.PREFACE + frames.header_frames(1, b"\xff\x7f", False))], "decoding a connection failed"),
        ([(FROM_CLIENT, b"GET /v3/watch HTTP/1.1\r\n\r\n"), (FROM_MEMBER, b"HTTP/1.1 101 OK\r\n\r\n")], "WebSocket"),
    ],
)
def test_recording_explains_why_a_connection_could_not_be_decoded(
    tmp_path: Path, traffic: Traffic, reason: str
) -> None:
    """The decoder still decodes the other connections."""
    first, *_, last = decode(tmp_path, traffic, [post("/v3/kv/put", PUT_JSON), respond(PUT_RESULT)])
    assert reason in first.reason and last.request == REQUEST


def test_traffic_decoder_continues_past_connections_with_randomly_corrupted_bytes(tmp_path: Path) -> None:
    http, chance = Http2(), random.Random(1)
    http.call(1, PUT, REQUEST, RESPONSE)
    http.call(3, WATCH, b"", b"")
    gateway = [post("/v3/kv/put", PUT_JSON), respond(PUT_RESULT), post("/v3/watch", b"{}"), respond(b'{"result":{}}\n')]

    def damaged(data: bytes) -> bytes:
        return bytes(chance.randrange(256) if chance.random() < 0.01 else each for each in data)

    connections = [[(kind, damaged(data)) for kind, data in traffic] for traffic in [http.traffic, gateway] * 200]
    assert decode(tmp_path, *connections, gateway[:2])[-1].request == REQUEST


def test_every_json_gateway_path_maps_to_a_known_rpc() -> None:
    assert set(GATEWAY_PATHS.values()) < METHODS.keys()
