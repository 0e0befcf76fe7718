"""A proxy that shuts down gracefully says in its GOAWAY frame which requests it has not processed."""

from __future__ import annotations

import socket
from concurrent.futures import ThreadPoolExecutor

import pytest
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.events import StreamEnded

from pyetcd.client import Client, OutcomeUnknown


def receive_request(connection):
    protocol = H2Connection(H2Configuration(client_side=False))
    protocol.initiate_connection()
    while data := connection.recv(65536):
        events = protocol.receive_data(data)
        connection.sendall(protocol.data_to_send())
        if any(isinstance(event, StreamEnded) for event in events):
            break
    return protocol


@pytest.mark.parametrize("was_processed", [False, True])
def test_write_is_repeated_after_a_goaway_only_if_it_was_not_processed(was_processed):
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        ThreadPoolExecutor() as pool,
        Client(f"127.0.0.1:{listener.getsockname()[1]}", timeout=60) as client,
    ):
        listener.settimeout(60)
        write = pool.submit(client.put, "a", "1")
        with listener.accept()[0] as first:
            protocol = receive_request(first)
            protocol.close_connection(last_stream_id=int(was_processed))
            first.sendall(protocol.data_to_send())
            first.shutdown(socket.SHUT_WR)
            if was_processed:
                assert isinstance(write.exception(), OutcomeUnknown) and "was lost" in str(write.exception())
                return
            with listener.accept()[0] as second:
                assert receive_request(second).highest_inbound_stream_id == 1
