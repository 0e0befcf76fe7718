"""A client fails over to the advertised URLs of its cluster, and never to another cluster."""

from contextlib import closing

import pytest
from pyetcd.migrate.source.membership import save_membership
from pyetcd.migrate.state.state_file import StateFile

from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.cluster_identity import ClusterIdentity
from pyetcd.remote_cluster.errors import ClusterUnavailable
from pyetcd.testing import Etcd
from tests.migrate.source_clusters import three_member_cluster
from tests.migrate.workload import Client, until
from tests.plugins.cleanup import after_test
from tests.servers import free_ports
from tests.upstream_tools import require_tool


def client_of(endpoint, state_file):
    client = after_test.enter_context(closing(ClusterClient([endpoint])))
    ClusterIdentity(client, state_file, "cluster", lambda _: None, str).adopt_or_verify()
    return client


@pytest.mark.parametrize("are_urls_right", [True, pytest.param(False, marks=pytest.mark.all)])
def test_single_endpoint_gets_a_failover_or_a_warning(are_urls_right, tmp_path):
    members = three_member_cluster(require_tool("etcd"), tmp_path)
    for member in members:
        if not are_urls_right:
            member.flags += (f"--advertise-client-urls=http://{members[0].endpoint}",)
        after_test.callback(member.kill)
        member.launch()
    assert until(lambda: all(member.is_ready() for member in members))
    Client(members[0].endpoint).put(b"a", b"1")
    state_file = StateFile(tmp_path / "state")
    client = client_of(members[0].endpoint, state_file)
    assert until(lambda: save_membership(client, state_file, []) or len(client.discovered) == 2 * are_urls_right)
    assert bool(state_file.get("warnings")) != are_urls_right
    if are_urls_right:
        restarted = client_of(members[0].endpoint, StateFile(tmp_path / "state"))
        members[0].kill()
        client.retry_timeout = restarted.retry_timeout = 120
        assert client.revision() == restarted.revision() == 2
        client.identity.reset()
        assert client.all_endpoints == [client.endpoint] == [members[0].endpoint]


@pytest.fixture
def twins():
    peer = f"http://127.0.0.1:{next(free_ports)}"
    flags = [f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=etcd={peer}"]
    with Etcd(flags=flags) as source, Etcd(flags=flags) as twin:
        yield source, twin


def test_cluster_with_the_same_ids_and_keys_but_another_raft_log_is_not_discovered(twins, tmp_path):
    source, twin = twins
    for each in twins:
        Client(each.endpoint).put(b"a", b"1")
    Client(source.endpoint).grant(600)
    client = client_of(source.endpoint, StateFile(tmp_path))
    header = client.unauthenticated_header()
    assert header == client.for_endpoint(client.add_address(twin.url)).unauthenticated_header()
    client.identity.discover_members({twin.url: header.member_id})
    assert not client.discovered


@pytest.mark.parametrize("has_keys", [False, True])
def test_discovered_url_that_now_leads_to_another_cluster_counts_as_unavailable(twins, has_keys, tmp_path):
    source, twin = twins
    for each in twins if has_keys else ():
        Client(each.endpoint).put(each.endpoint.encode(), b"1")
    client = client_of(source.endpoint, StateFile(tmp_path))
    client.set_discovered([twin.url])
    with pytest.raises(ClusterUnavailable, match="advertised"):
        client.identity.check_still_same(twin.endpoint)


def test_stopped_member_is_skipped_without_blocking_the_verification_of_other_members(tmp_path):
    with closing(ClusterClient([f"127.0.0.1:{next(free_ports)}" for _ in range(2)])) as client:
        identity = ClusterIdentity(client, StateFile(tmp_path), "cluster", lambda _: None, str)
        identity.verify = pytest.fail  # A verification holds the lock that all endpoints share.
        with pytest.raises(ClusterUnavailable):
            identity.check_request(client.endpoint, "")
        with pytest.raises(ClusterUnavailable):
            identity.check_still_same()


def test_client_with_tls_ignores_plaintext_and_invalid_urls():
    with closing(ClusterClient([f"https://127.0.0.1:{next(free_ports)}"])) as client:
        client.set_discovered([f"http://127.0.0.1:{next(free_ports)}", "ftp://x"])
        assert not client.discovered
