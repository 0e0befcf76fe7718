"""The authentication status is read without adding entries to the Raft log, and a changed password file is used."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import grpc
import pytest

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.auth import AuthPoller, auth_status, has_root_role, is_auth_enabled, read_auth_status
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.connection_settings import AccessSettings
from tests.backup.programs import source_program
from tests.migrate.auth_client import User, add_user, ask
from tests.migrate.migration_process import upstream_server
from tests.migrate.source_clusters import SecuredSource, three_member_cluster
from tests.migrate.workload import Client, until
from tests.servers import Server, free_ports

ROOT = AccessSettings(user="root", password="secret")
PROGRAMS = ["etcd", *(pytest.param(each, marks=pytest.mark.all) for each in ("etcd-3.5", "etcd-3.6", "pyetcd"))]


@pytest.fixture
def server(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Server]:
    found = upstream_server(tmp_path, program=(str(source_program(getattr(request, "param", "etcd"))),))
    found.flags += ("--heartbeat-interval=10", "--election-timeout=100")
    yield found
    found.kill()


def enable_auth(endpoint: str) -> None:
    client = Client(endpoint)
    for name in ("root", "ann"):
        add_user(client, name, "secret")
    ask(client, "UserGrantRole", rpc.AuthUserGrantRoleRequest(user="root", role="root"))
    ask(client, "AuthEnable", rpc.AuthEnableRequest())


def settled_index(source: ClusterClient) -> int:
    """Return the Raft index, once the new server has written its own first entries."""
    assert until(lambda: b"not_decided" not in (source.http_get("/version") or b""))
    source.revision()
    return source.status().raftIndex


@pytest.mark.parametrize("server", PROGRAMS, indirect=True)
def test_polling_the_auth_status_detects_changes_without_adding_raft_entries(server: Server) -> None:
    server.start()
    with closing(ClusterClient([server.endpoint], ROOT)) as source:
        poller, index = AuthPoller(source), settled_index(source)
        assert poller.status() == read_auth_status(source) == (False, 1)
        assert source.status().raftIndex == index
        enable_auth(server.endpoint)
        expected, index = auth_status(source), source.status().raftIndex
        assert expected == (True, 4) and poller.status(fresh=True) == expected
        assert is_auth_enabled(source) and has_root_role(source) and source.unauthenticated_header()
        assert source.status().raftIndex == index
    with closing(ClusterClient([server.endpoint], AccessSettings(user="ann", password="secret"))) as source:
        assert not has_root_role(source)


@pytest.mark.parametrize("server", PROGRAMS[:2], indirect=True)
def test_polling_auth_status_adds_no_raft_entry_to_an_idle_cluster_that_has_no_metrics_endpoint(
    server: Server,
) -> None:
    """The client port of the server does not serve /metrics."""
    server.flags += (f"--listen-client-http-urls=http://127.0.0.1:{next(free_ports)}",)
    server.start()
    with closing(ClusterClient([server.endpoint])) as source:
        poller = AuthPoller(source)
        assert source.http_get("/metrics") is None and until(lambda: poller.status(fresh=True) == (False, 1))
        add_user(Client(server.endpoint), "ann", "secret")
        assert poller.status(fresh=True) == (False, 2)
        index = source.status().raftIndex
        assert poller.status(fresh=True) == (False, 2) and source.status().raftIndex == index


@pytest.mark.all
def test_client_that_authenticates_with_a_certificate_detects_that_auth_is_enabled(tmp_path: Path) -> None:
    secured = SecuredSource(tmp_path, "secret")
    own = secured.authority.issue("root", "root")
    access = AccessSettings(ca=str(secured.files["cacert"]), certificate=own.cert, key=own.key)
    try:
        with closing(ClusterClient([secured.endpoint], access)) as source:
            index = settled_index(source)
            status = read_auth_status(source)
            assert source.status().raftIndex == index
            assert status is not None and status[0] and status == auth_status(source)
    finally:
        secured.server.kill()


@pytest.mark.all
def test_auth_queries_to_an_etcd_3_5_member_do_not_crash_its_etcd_3_4_peers(tmp_path: Path) -> None:
    members = three_member_cluster(source_program("etcd-3.4"), tmp_path)
    members[0].command = (str(source_program("etcd-3.5")),)
    members[0].flags += (f"--listen-client-http-urls=http://127.0.0.1:{next(free_ports)}",)
    try:
        for member in members:
            member.launch()
        assert until(lambda: all(member.is_ready() for member in members))
        with closing(ClusterClient([members[0].endpoint])) as source:
            assert AuthPoller(source).status(fresh=True) is None and auth_status(source) == (False, 0)
        revision = Client(members[0].endpoint).put(b"a", b"1")
        assert [Client(member.endpoint).revision() for member in members] == [revision] * 3
    finally:
        for member in members:
            member.kill()


def test_next_login_uses_the_new_password_after_the_password_file_is_updated(server: Server, tmp_path: Path) -> None:
    server.start()
    enable_auth(server.endpoint)
    file = tmp_path / "password"
    with closing(ClusterClient([server.endpoint], AccessSettings("root", "secret", password_file=str(file)))) as source:
        assert source.revision() == 1  # The first password is used while the file is missing.
        change = rpc.AuthUserChangePasswordRequest(name="root", password="renewed")
        ask(User(server.endpoint, "root", "secret"), "UserChangePassword", change)
        with pytest.raises(grpc.RpcError, match="authentication failed"):
            source.revision()
        file.write_text("renewed\n")
        assert source.revision() == 1
        source.log_in_as("ann", "secret")  # Another user does not use the file.
        assert not has_root_role(source)


def test_two_pollers_without_metrics_stop_triggering_each_other_but_notice_auth_enable(server, monkeypatch):
    monkeypatch.setattr("pyetcd.remote_cluster.auth.BUSY_POLL_SECONDS", 3600)
    server.flags += (f"--listen-client-http-urls=http://127.0.0.1:{next(free_ports)}",)
    server.start()
    with closing(ClusterClient([server.endpoint], ROOT)) as source:
        pollers, index = [AuthPoller(source), AuthPoller(source)], source.status().raftIndex
        assert {each.status(fresh=True, backs_off=True) for each in pollers * 10} == {(False, 1)}
        assert source.status().raftIndex - index < 10
        enable_auth(server.endpoint)
        assert pollers[0].status(fresh=True, backs_off=True) == (True, 4)
