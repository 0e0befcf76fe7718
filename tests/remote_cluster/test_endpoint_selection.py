"""A command starts at an endpoint that can serve it, or names the reason why no endpoint responds."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import grpc
import pytest

from pyetcd.grpc_client.response_parser import CallEnded
from pyetcd.launch.certificates import Authority
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import ClusterClient, is_retryable
from pyetcd.remote_cluster.connection_settings import AccessSettings
from pyetcd.remote_cluster.endpoint_selection import ProbeResult, choose_endpoint, connect
from pyetcd.remote_cluster.errors import ClusterUnavailable
from tests.migrate.migration_process import upstream_server
from tests.servers import free_ports

DOWN = CallEnded(grpc.StatusCode.UNAVAILABLE, "failed to connect")


def status(*, leader: int = 1, applied: int = 1, learner: bool = False) -> rpc.StatusResponse:
    header = rpc.ResponseHeader(cluster_id=1, member_id=1)
    return rpc.StatusResponse(header=header, leader=leader, raftAppliedIndex=applied, isLearner=learner)


def choose(*probes: ProbeResult, without_quorum: bool = False) -> tuple[int, bool] | None:
    """Return the position of the chosen endpoint and whether it has a quorum, or None if no endpoint is chosen."""
    source = ClusterClient([f"127.0.0.1:{next(free_ports)}" for _ in probes])
    source.close()
    if not choose_endpoint(source, dict(zip(source.endpoints, probes, strict=True)), without_quorum=without_quorum):
        return None
    return source.endpoints.index(source.endpoint), source.has_quorum


def test_endpoint_selection_skips_unreachable_members_and_learners_and_members_without_a_leader() -> None:
    assert choose(DOWN, status(learner=True), status(leader=0), status(), status()) == (3, True)
    assert choose(DOWN, status(learner=True), status(leader=0)) is None


def test_voter_with_the_highest_applied_index_is_chosen_when_the_cluster_has_no_quorum() -> None:
    survivors = status(leader=0, applied=5), status(leader=0, applied=9, learner=True), status(leader=0, applied=7)
    assert choose(*survivors, without_quorum=True) == (2, False)


@pytest.mark.parametrize("code", [grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.FAILED_PRECONDITION])
def test_request_that_a_learner_rejects_is_retryable(code: grpc.StatusCode) -> None:
    assert is_retryable(CallEnded(code, "etcdserver: rpc not supported for learner"))
    assert not is_retryable(CallEnded(grpc.StatusCode.FAILED_PRECONDITION, "etcdserver: lease already exists"))


class Ports(NamedTuple):
    """The addresses of one etcd server, whose certificate is valid only for the name ``etcd.test``."""

    plain: str
    secure: str
    peer: str
    access: AccessSettings
    authority: Authority


@pytest.fixture(scope="module")
def ports(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ports]:
    folder = tmp_path_factory.mktemp("ports")
    authority, server, secure = Authority(folder / "ca"), upstream_server(folder), f"127.0.0.1:{next(free_ports)}"
    pair, own = authority.issue("server", "server", dns=["etcd.test"]), authority.issue("own")
    server.flags += (
        f"--listen-client-urls=http://{server.endpoint},https://{secure}",
        *(f"--cert-file={pair.cert}", f"--key-file={pair.key}", f"--trusted-ca-file={authority.file}"),
        "--client-cert-auth",
    )
    server.start()
    access = AccessSettings(ca=str(authority.file), certificate=own.cert, key=own.key, server_name="etcd.test")
    yield Ports(server.endpoint, secure, f"127.0.0.1:{server.peer_port}", access, authority)
    server.kill()


def failure(url: str, access: AccessSettings | None = None) -> str:
    source = ClusterClient([url], access)
    try:
        with pytest.raises(ClusterUnavailable) as raised:
            connect(source, 0)
    finally:
        source.close()
    assert "\n" not in str(raised.value)
    return str(raised.value)


def test_client_skips_an_unreachable_endpoint_and_uses_the_configured_tls_server_name(ports: Ports) -> None:
    source = ClusterClient([f"127.0.0.1:{next(free_ports)}", ports.secure], ports.access)
    connect(source)
    assert source.endpoint == ports.secure and b"etcdserver" in (source.http_get("/version") or b"")
    source.close()


def test_connecting_to_an_unused_port_reports_that_nothing_listens_there() -> None:
    assert "nothing listens at this address" in failure(f"127.0.0.1:{next(free_ports)}")


def test_connecting_to_a_peer_port_reports_that_it_is_a_peer_port(ports: Ports) -> None:
    assert "this is a peer port" in failure(ports.peer)


def test_connecting_with_the_wrong_url_scheme_reports_whether_the_server_uses_tls(ports: Ports) -> None:
    assert "requires TLS" in failure(f"http://{ports.secure}")
    assert "does not use TLS" in failure(f"https://{ports.plain}")


@pytest.mark.parametrize(
    ("missing", "advice"),
    [(["ca"], "--to-cacert"), (["server_name"], "--to-tls-server-name"), (["certificate", "key"], "--to-cert and")],
)
def test_connection_error_says_which_tls_option_is_missing(ports: Ports, missing: list[str], advice: str) -> None:
    access = replace(ports.access, option_prefix="to-", **dict.fromkeys(missing, ""))
    assert advice in failure(f"https://{ports.secure}", access)


def test_request_error_explains_why_the_connection_failed_if_the_cluster_has_never_responded(ports: Ports) -> None:
    source = ClusterClient([ports.peer])
    source.retry_timeout = 0.2
    with pytest.raises(ClusterUnavailable, match="this is a peer port"):
        source.revision()
    source.close()


@pytest.mark.all
def test_connecting_to_a_silent_server_fails_with_an_error_about_the_missing_response() -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        assert "sends no valid response" in failure(f"127.0.0.1:{silent.getsockname()[1]}")


def test_renewed_certificate_and_ca_are_used_after_a_failed_connection(ports: Ports, tmp_path: Path) -> None:
    expired, ca = ports.authority.issue("renewed", days=(-2, -1)), Path(Authority(tmp_path).file)
    source = ClusterClient([ports.secure], replace(ports.access, ca=str(ca), certificate=expired.cert, key=expired.key))
    for renew in (lambda: ca.write_text("half"), lambda: ca.write_bytes(Path(ports.access.ca).read_bytes())):
        renew()
        with pytest.raises(ClusterUnavailable):
            source.for_endpoint(ports.secure, 0.2).revision()
    ports.authority.issue("renewed")
    assert source.revision() == 1
    source.close()
