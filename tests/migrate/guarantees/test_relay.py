"""The relay that delivers requests late."""

from __future__ import annotations

import socket
import struct
from contextlib import closing

import pytest

from pyetcd.pb import rpc_pb2 as rpc
from tests.migrate.guarantees.clusters import UpstreamCluster
from tests.migrate.guarantees.relay import Relay
from tests.migrate.guarantees.session import PATIENCE_SECONDS, eventually


@pytest.mark.parametrize("resets", [False, True])
def test_held_request_arrives_without_its_cancellation_whether_or_not_the_sender_resets(resets):
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        closing(Relay(f"127.0.0.1:{listener.getsockname()[1]}")) as relay,
        socket.create_connection(relay.endpoint.split(":")) as client,
        listener.accept()[0] as server,
    ):
        relay.hold_at(b"late")
        client.sendall(b"late request")
        eventually("the relay to hold the request", lambda: relay.is_holding, 0.001)
        client.sendall(b"cancel")
        if resets:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            client.close()
        with pytest.raises(BlockingIOError):
            server.recv(1, socket.MSG_DONTWAIT)
        relay.deliver()
        relay.reopen()
        server.settimeout(PATIENCE_SECONDS)
        assert b"".join(iter(lambda: server.recv(100), b"")) == b"late request"


@pytest.mark.all
def test_upstream_members_advertise_only_their_relays(tmp_path):
    with closing(UpstreamCluster(tmp_path)) as cluster:
        cluster.start()
        request = rpc.MemberListRequest(linearizable=True)
        members = cluster.root.call("Cluster/MemberList", request, rpc.MemberListResponse).members
        assert {url for member in members for url in member.clientURLs} == set(cluster.urls.split(","))
