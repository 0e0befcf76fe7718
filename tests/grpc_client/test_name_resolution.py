"""A channel follows a host name to a new address. The test runs its own name server."""

import socket
import struct
from socketserver import BaseRequestHandler, UDPServer
from threading import Thread

import grpc
import pytest

from pyetcd.grpc_client.channel import open_channel
from pyetcd.grpc_client.endpoints import Endpoint
from pyetcd.testing import Etcd

BELOW_DEFAULT_INTERVAL = 25  # By default, grpcio waits 30 seconds between lookups.


class Lookup(BaseRequestHandler):
    def handle(self):
        query, connection = self.request
        end = query.index(b"\0", 12) + 5
        record = b"\xc0\x0c" + struct.pack(">HHIH", 1, 1, 0, 4) + socket.inet_aton(self.server.address)
        answers = query[end - 4 : end - 2] == b"\0\1"  # Only queries for IPv4 addresses get a record.
        header = query[:2] + struct.pack(">5H", 0x8180, 1, answers, 0, 0)
        connection.sendto(header + query[12:end] + record * answers, self.client_address)


@pytest.fixture
def names():
    with UDPServer(("127.0.0.1", 0), Lookup) as server:
        Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        yield server
        server.shutdown()


def test_channel_resolves_the_name_again_after_a_failed_connection(names):
    names.address = "127.0.0.2"
    with Etcd() as etcd:
        target = f"dns://127.0.0.1:{names.server_address[1]}/etcd.test:{etcd.endpoint.rpartition(':')[2]}"
        with open_channel(Endpoint(target, False)) as channel:
            status = channel.unary_unary("/etcdserverpb.Maintenance/Status")
            with pytest.raises(grpc.RpcError, match=r"127\.0\.0\.2"):
                status(b"")
            names.address = "127.0.0.1"
            assert status(b"", timeout=BELOW_DEFAULT_INTERVAL, wait_for_ready=True)
