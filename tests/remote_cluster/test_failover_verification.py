"""Forwarded writes and lease requests have no guard, so they rely on the verification of their endpoint."""

from concurrent.futures import Future
from contextlib import closing

import pytest
from pyetcd.migrate.engine.leases import renew_leases
from pyetcd.migrate.methods.mirror.replication.write_forwarding import WriteForwarder
from pyetcd.migrate.state.state_file import StateFile

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.cluster_identity import ClusterIdentity
from pyetcd.remote_cluster.errors import WrongCluster
from pyetcd.remote_cluster.leases import grant_leases, lease_ids
from tests.migrate.migration_process import upstream_server
from tests.migrate.proxy import Proxy
from tests.migrate.workload import KV, Client, until


def test_write_is_not_forwarded_over_a_connection_that_was_silently_replaced(tmp_path):
    def forward():
        text = Future()
        forwarder.send(KV + "Put", rpc.PutRequest(key=b"k").SerializeToString(), lambda *each: text.set_result(each[2]))
        return text.result(120)

    with upstream_server(tmp_path / "source") as source, upstream_server(tmp_path / "other") as other:
        Client(source.endpoint).put(b"known", b"")
        with closing(Proxy(source.endpoint)) as proxy, closing(ClusterClient([proxy.endpoint])) as client:
            ClusterIdentity(client, StateFile(tmp_path), "cluster", lambda _: None, str).adopt_or_verify()
            forwarder = WriteForwarder(client)
            assert forward() == ""
            proxy.lead(other.endpoint)
            assert until(lambda: "does not belong" in forward())
            assert Client(other.endpoint).revision() == 1
            proxy.lead(source.endpoint)
            assert until(lambda: forward() == "")


@pytest.mark.parametrize("send", [grant_leases, renew_leases])
def test_lease_request_right_after_a_write_does_not_reach_a_silently_replaced_cluster(tmp_path, send):
    with upstream_server(tmp_path / "source") as source, upstream_server(tmp_path / "other") as other:
        Client(source.endpoint).put(b"known", b"")
        with closing(Proxy(source.endpoint)) as proxy, closing(ClusterClient([proxy.endpoint])) as client:
            identity = ClusterIdentity(client, StateFile(tmp_path), "cluster", lambda _: None, str)
            identity.adopt_or_verify()
            proxy.lead(other.endpoint)
            unchecked = client.for_endpoint(proxy.endpoint, 60)
            assert until(lambda: unchecked.revision() == 1)
            identity.record_write([], identity.revision)  # Writes have their own connection.
            with pytest.raises(WrongCluster):
                send(client, {7: 60})
            assert lease_ids(unchecked) == []


def test_endpoint_that_was_unused_must_be_verified_again_after_a_failover(tmp_path):
    with upstream_server(tmp_path / "server") as server:
        first, second = server.endpoint, server.endpoint.replace("127.0.0.1", "localhost")
        with closing(ClusterClient([first, second])) as client:
            identity = ClusterIdentity(client, StateFile(tmp_path), "cluster", lambda _: None, str)
            identity.verify(second)
            client.next_endpoint(first)
            assert client.endpoint == second and not identity.is_verified(second)
