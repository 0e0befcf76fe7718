"""A client keeps sending keepalive pings on an idle connection."""

from __future__ import annotations

import socket

import h2.config
import h2.connection
import h2.events

from pyetcd.client.channels import OPTIONS
from pyetcd.grpc_client.channel import open_channel
from pyetcd.grpc_client.endpoints import Endpoint

OFTEN = {**dict(OPTIONS), "grpc.keepalive_time_ms": 100}  # grpcio sends at most one ping per second
TIMEOUT = 30  # seconds; half of grpcio's default delay after several pings without data


def test_idle_watch_keeps_sending_pings() -> None:
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        open_channel(Endpoint(f"127.0.0.1:{listener.getsockname()[1]}", False), options=OFTEN) as channel,
    ):
        watch = channel.unary_stream("/etcdserverpb.Watch/Watch")(b"")
        connection, _ = listener.accept()
        with connection:
            connection.settimeout(TIMEOUT)
            answer_pings(connection, 4)
        watch.cancel()


def answer_pings(connection: socket.socket, count: int) -> None:
    """Act as an idle server until ``count`` pings have arrived. Raises TimeoutError if they do not arrive."""
    member = h2.connection.H2Connection(h2.config.H2Configuration(client_side=False))
    member.initiate_connection()
    while count > 0:
        connection.sendall(member.data_to_send())
        events = member.receive_data(connection.recv(65536))
        count -= sum(isinstance(event, h2.events.PingReceived) for event in events)
