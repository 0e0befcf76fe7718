"""A client stops reading many watch streams. Memory stays bounded, the connection stays open and no event is lost.

The test drives HTTP/2 directly with the h2 library, because a gRPC library would keep reading.
"""

from __future__ import annotations

import socket
import struct
from collections import defaultdict
from pathlib import Path

import grpc
import h2.config
import h2.connection
import h2.events
import pytest

from pyetcd.pb import rpc_pb2 as rpc
from tests.servers import Server

STREAMS = 60
PUTS = 150
VALUE = bytes(20_000)


class SlowClient:
    """One connection with watch streams. The client reads only when the test tells it to."""

    def __init__(self, endpoint: str) -> None:
        host, port = endpoint.split(":")
        self.socket = socket.create_connection((host, int(port)))
        self.h2 = h2.connection.H2Connection(h2.config.H2Configuration(client_side=True, header_encoding=None))
        self.h2.initiate_connection()
        self.bodies: dict[int, bytearray] = defaultdict(bytearray)
        self.revisions: dict[int, list[int]] = defaultdict(list)
        self.ended: list[object] = []
        self.created = 0

    def watch(self, authority: str) -> None:
        stream = self.h2.get_next_available_stream_id()
        self.h2.send_headers(
            stream,
            [(b":method", b"POST"), (b":scheme", b"http"), (b":path", b"/etcdserverpb.Watch/Watch"),
             (b":authority", authority.encode()), (b"content-type", b"application/grpc"), (b"te", b"trailers")],
        )  # fmt: skip
        request = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"k")).SerializeToString()
        self.h2.send_data(stream, struct.pack(">BI", 0, len(request)) + request)
        self.socket.sendall(self.h2.data_to_send())

    def read_some(self) -> None:
        for event in self.h2.receive_data(self.socket.recv(1 << 16)):
            if isinstance(event, h2.events.DataReceived):
                self.bodies[event.stream_id] += event.data
                self.take(event.stream_id)
                self.h2.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
            elif isinstance(event, (h2.events.ConnectionTerminated, h2.events.StreamReset, h2.events.StreamEnded)):
                self.ended.append(event)
        self.socket.sendall(self.h2.data_to_send())

    def take(self, stream: int) -> None:
        """Decode the complete messages that a stream has received."""
        body = self.bodies[stream]
        while len(body) >= 5 and len(body) >= (end := 5 + int.from_bytes(body[1:5], "big")):
            response = rpc.WatchResponse.FromString(bytes(body[5:end]))
            self.created += response.created
            self.revisions[stream] += [event.kv.mod_revision for event in response.events]
            del body[:end]


def resident(server: Server) -> int:
    """Return the resident memory of the server in MiB."""
    pages = int(Path(f"/proc/{server.pid}/statm").read_text().split()[1])
    return pages * 4096 >> 20


@pytest.mark.all
def test_slow_client_with_sixty_watch_streams_misses_no_events(ours: Server) -> None:
    client = SlowClient(ours.endpoint)
    for _ in range(STREAMS):
        client.watch(ours.endpoint)
    while client.created < STREAMS:
        client.read_some()
    with grpc.insecure_channel(ours.endpoint) as channel:
        put = channel.unary_unary("/etcdserverpb.KV/Put")
        answers = [put(rpc.PutRequest(key=b"k", value=VALUE).SerializeToString(), timeout=60) for _ in range(PUTS)]
    written = [rpc.PutResponse.FromString(answer).header.revision for answer in answers]
    owed = STREAMS * PUTS * len(VALUE) >> 20
    assert resident(ours) < owed, "the server buffers all undelivered events in memory"
    client.socket.settimeout(60)
    while sum(map(len, client.revisions.values())) < STREAMS * PUTS:
        client.read_some()
        assert not client.ended, client.ended
    assert list(client.revisions.values()) == [written] * STREAMS
    client.socket.close()
