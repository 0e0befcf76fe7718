"""A forwarded write has no guard, so it relies on the verification of its endpoint."""

from contextlib import closing

from pyetcd.migrate.state_file import StateFile

from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.cluster_identity import ClusterIdentity
from tests.migrate.migration_process import upstream_server


def test_endpoint_that_was_unused_must_be_verified_again_after_a_failover(tmp_path):
    with upstream_server(tmp_path / "server") as server:
        first, second = server.endpoint, server.endpoint.replace("127.0.0.1", "localhost")
        with closing(ClusterClient([first, second])) as client:
            identity = ClusterIdentity(client, StateFile(tmp_path), "cluster", lambda _: None, str)
            identity.verify(second)
            client.next_endpoint(first)
            assert client.endpoint == second and not identity.is_verified(second)
