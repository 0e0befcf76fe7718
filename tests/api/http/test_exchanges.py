"""HTTP responses match every exchange recorded from etcd byte for byte, except for the date."""

from __future__ import annotations

import json
from collections.abc import Callable

import pytest
from twisted.internet.error import ConnectionDone
from twisted.internet.testing import StringTransport
from twisted.python.failure import Failure

from pyetcd.api.http.health import health_handlers
from pyetcd.api.http.member_status import HealthCounters
from pyetcd.api.http.router import HTTPRouter
from pyetcd.api.http.twisted_site import GatewayFactory
from tests.api.http.exchanges import RECORDED
from tests.api.http.fakes import FakeMember, SilentLog, send_request

EXCHANGES = json.loads(RECORDED.read_text())
MEMBERS = {
    "healthy": FakeMember(),
    "nospace": FakeMember("NOSPACE"),
    "corrupt": FakeMember("CORRUPT"),
    "listed": FakeMember(),
}
RULES = {"listed": {"host_whitelist": ("good.example",), "cors": ("http://friend:80", "http://other:80")}}


@pytest.mark.parametrize("exchange", EXCHANGES, ids=lambda e: f"{e['state']} {e['request'][:60]!r}")
def test_http_response_matches_the_recorded_etcd_response(exchange: dict[str, str]) -> None:
    state = exchange["state"]
    answer, still_open = send_request(MEMBERS[state], exchange["request"], **RULES.get(state, {}))
    assert answer == exchange["answer"]
    assert still_open == exchange["open"]


def test_health_and_livez_report_a_failed_read() -> None:
    member = FakeMember(read="etcdserver: no leader")
    answer, _ = send_request(member, "GET /health HTTP/1.1\r\nHost: a\r\n\r\n")
    assert answer.endswith('\r\n\r\n{"health":"false","reason":"RANGE ERROR:etcdserver: no leader"}\n')
    answer, _ = send_request(member, "GET /livez HTTP/1.1\r\nHost: a\r\n\r\n")
    assert answer.endswith("\r\n\r\n[-]serializable_read failed: etcdserver: no leader\n\n")


def test_health_endpoint_fails_without_a_leader_unless_the_request_asks_for_a_serializable_check() -> None:
    member = FakeMember()
    member.has_leader = False
    answer, _ = send_request(member, "GET /health HTTP/1.1\r\nHost: a\r\n\r\n")
    assert answer.startswith("HTTP/1.1 503 ") and '"reason":"RAFT NO LEADER"' in answer
    answer, _ = send_request(member, "GET /health?serializable=true HTTP/1.1\r\nHost: a\r\n\r\n")
    assert answer.startswith("HTTP/1.1 200 ")


def test_version_endpoint_returns_a_placeholder_until_the_cluster_version_is_set() -> None:
    member = FakeMember()
    member.cluster_version = member.storage_version = None
    answer, _ = send_request(member, "GET /version HTTP/1.1\r\nHost: a\r\n\r\n")
    assert answer.endswith('{"etcdserver":"3.7.1","etcdcluster":"not_decided","storage":"unknown"}')


def test_readyz_endpoint_fails_on_a_learner() -> None:
    member = FakeMember()
    member.is_learner = True
    answer, _ = send_request(member, "GET /readyz/non_learner HTTP/1.1\r\nHost: a\r\n\r\n")
    assert answer.endswith("[-]non_learner failed: not supported for learner\n\n")


def test_invalid_or_oversized_request_gets_exactly_one_error_response() -> None:
    answer, still_open = send_request(
        FakeMember(), "POST /foo HTTP/1.1\r\nHost: a\r\nContent-Length: 900000\r\n\r\n" + "x" * 900_000
    )
    assert answer.count("HTTP/1.1 404 Not Found") == 1 and "\r\nConnection: close\r\n" in answer and not still_open
    answer, still_open = send_request(FakeMember(), "GET / HTTP/1.1\r\nX: " + "x" * 1_100_000)
    assert answer.startswith("HTTP/1.1 431 Request Header Fields Too Large\r\n") and not still_open
    answer, _ = send_request(
        FakeMember(), "GET / HTTP/1.1\r\nHost: a\r\nContent-Length: -1\r\n\r\nGET /version HTTP/1.1\r\n\r\n"
    )
    assert answer.count("HTTP/1.1") == 1


def test_response_for_a_disconnected_client_is_dropped() -> None:
    """A linearizable read can finish after its connection has closed."""
    waiting: list[Callable[[str | None], object]] = []

    class Slow(FakeMember):
        def check_read(self, linearizable: bool, done: Callable[[str | None], object]) -> None:
            waiting.append(done)

    handlers = health_handlers(Slow(), HealthCounters(), SilentLog())
    channel = GatewayFactory(HTTPRouter(handlers, log=SilentLog()), timeout=None).buildProtocol(None)
    transport = StringTransport()
    channel.makeConnection(transport)
    channel.dataReceived(b"GET /health HTTP/1.1\r\nHost: a\r\n\r\n")
    channel.connectionLost(Failure(ConnectionDone()))
    waiting[0](None)
    assert transport.value() == b""
