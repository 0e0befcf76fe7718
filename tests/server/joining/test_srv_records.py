"""SRV lookups choose name servers and search names in the same way as Go's resolver, which etcd uses."""

from __future__ import annotations

import socket
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest
from twisted.names import dns

from pyetcd.launch.ports import free_port
from pyetcd.server.joining import srv_records
from pyetcd.server.joining.resolvers import ResolverConfig, read_resolv_conf
from tests.plugins.cleanup import after_test

FULL = "_etcd-server._tcp.etcd.default.svc.cluster.local"
HOST = ("m0.example", 2380)
Answer = Callable[[dns.Message, str], object]


def knows(reply: dns.Message, name: str) -> None:
    if name == FULL:
        record = dns.Record_SRV(0, 0, HOST[1], HOST[0].encode())
        reply.answers = [dns.RRHeader(name.encode(), dns.SRV, dns.IN, 60, record)]
    else:
        reply.rCode = dns.ENAME


def fails(reply: dns.Message, _: str) -> None:
    reply.rCode = dns.ESERVER


def refuses(reply: dns.Message, _: str) -> None:
    reply.rCode = dns.EREFUSED


def refers(reply: dns.Message, _: str) -> None:
    """Respond with a referral that names no other server."""
    reply.recAv = False


def has_no_record(_reply: dns.Message, _name: str) -> None:
    """Respond that the name exists, but has only records of other types."""


class NameServer:
    """A DNS server whose responses are built by ``answer``. ``asked`` lists the queried names."""

    def __init__(self, address: str, port: int, answer: Answer) -> None:
        self.asked: list[str] = []
        self._answer = answer
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._socket.bind((address, port))
        self.address, self.port = self._socket.getsockname()
        self._thread = threading.Thread(target=self._serve, daemon=True)
        self._thread.start()

    def close(self) -> None:
        if self._thread.is_alive():
            self._socket.sendto(b"", (self.address, self.port))
            self._thread.join()
        self._socket.close()

    def _serve(self) -> None:
        while (received := self._socket.recvfrom(4096))[0]:
            question = dns.Message()
            question.fromStr(received[0])
            name = question.queries[0].name.name.decode()
            self.asked.append(name)
            reply = dns.Message(id=question.id, answer=1, recAv=1)
            reply.queries = question.queries
            self._answer(reply, name)
            self._socket.sendto(b"from a stranger", received[1])
            self._socket.sendto(reply.toStr(), received[1])


Serve = Callable[..., list[NameServer]]


@pytest.fixture
def serve(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Serve]:
    """Yield a function that starts name servers on loopback addresses, in the order of resolv.conf.

    ``more`` has additional lines for resolv.conf.
    """
    with ExitStack() as running:

        def begin(*answers: Answer, more: str = "") -> list[NameServer]:
            port, found = free_port(), []
            for last, answer in enumerate(answers, 1):
                found.append(NameServer(f"127.0.0.{last}", port, answer))
                running.callback(found[-1].close)
            monkeypatch.setattr(srv_records, "PORT", port)
            monkeypatch.setattr(srv_records, "RESOLVERS", str(tmp_path / "resolv.conf"))
            lines = "".join(f"nameserver {server.address}\n" for server in found)
            (tmp_path / "resolv.conf").write_text(f"search example.com\n{lines}{more}\n")
            return found

        yield begin


@pytest.mark.parametrize("first", [fails, refuses, refers])
def test_lookup_tries_the_next_name_server_after_a_failure(first: Answer, serve: Serve) -> None:
    serve(first, knows)
    assert srv_records.lookup(FULL) == [HOST]


def test_lookup_retries_all_failing_name_servers_and_then_reports_an_error(serve: Serve) -> None:
    servers = serve(fails, refuses, more="search\noptions attempts:3")
    with pytest.raises(srv_records.NotFound, match=rf"lookup {FULL}. on 127.0.0.2:\d+: server misbehaving"):
        srv_records.lookup(FULL + ".")
    assert [len(server.asked) for server in servers] == [3, 3]


@pytest.mark.parametrize("first", [knows, has_no_record])
def test_dns_lookup_stops_at_the_first_name_server_that_reports_an_unknown_host(first: Answer, serve: Serve) -> None:
    _, second = serve(first, knows)
    with pytest.raises(srv_records.NotFound, match=r"lookup other\. on 127.0.0.1:\d+: no such host"):
        srv_records.lookup("other.")
    assert not second.asked


@pytest.mark.parametrize("name", ["_etcd-server._tcp.etcd", "_etcd-server._tcp.etcd.default.svc"])
def test_short_host_names_are_resolved_through_the_dns_search_list(name: str, serve: Serve) -> None:
    serve(knows, more="search default.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5")
    assert srv_records.lookup(name) == [HOST]


def test_records_are_sorted_by_priority_and_then_by_descending_weight(serve: Serve) -> None:
    def several(reply: dns.Message, name: str) -> None:
        records = [dns.Record_SRV(*row, 2380, host) for *row, host in ((2, 9, "c.x"), (1, 1, "b.x"), (1, 5, "a.x"))]
        reply.answers = [dns.RRHeader(name.encode(), dns.SRV, dns.IN, 60, record) for record in records]

    serve(several)
    assert [host for host, _ in srv_records.lookup(FULL)] == ["a.x", "b.x", "c.x"]


@pytest.mark.parametrize("is_valid", [True, False])
def test_truncated_response_is_requested_again_over_tcp(is_valid: bool, serve: Serve) -> None:
    def respond(listener: socket.socket) -> None:
        with listener.accept()[0] as connection, connection.makefile("rb") as file:
            reply = dns.Message()
            reply.fromStr(file.read(int.from_bytes(file.read(2))))
            reply.answer = reply.recAv = 1
            knows(reply, FULL)
            data = reply.toStr() if is_valid else b"junk"
            connection.sendall(len(data).to_bytes(2) + data)

    (server,) = serve(lambda reply, _: setattr(reply, "trunc", 1), more="options attempts:1")
    with socket.create_server((server.address, server.port)) as listener, ThreadPoolExecutor(1) as pool:
        listener.settimeout(60)
        after_test.callback(pool.submit(respond, listener).result)
        if is_valid:
            assert srv_records.lookup(FULL + ".") == [HOST]
        else:
            with pytest.raises(srv_records.NotFound, match="cannot decode the DNS response"):
                srv_records.lookup(FULL + ".")


def test_lookup_ignores_a_dns_response_with_the_wrong_query_id_and_times_out(
    serve: Serve, monkeypatch: pytest.MonkeyPatch
) -> None:
    def wrong_id(reply: dns.Message, name: str) -> None:
        knows(reply, name)
        reply.id ^= 1

    (server,) = serve(wrong_id)
    monkeypatch.setattr(srv_records, "read_resolv_conf", lambda _: ResolverConfig([server.address], timeout=0.05))
    with pytest.raises(srv_records.NotFound, match=r"on 127.0.0.1:\d+: i/o timeout"):
        srv_records.lookup(FULL)


def test_lookup_on_a_stopped_name_server_fails_with_connection_refused_instead_of_a_timeout(serve: Serve) -> None:
    (server,) = serve(knows)
    server.close()
    with pytest.raises(srv_records.NotFound, match="Connection refused"):
        srv_records.lookup(FULL)


@pytest.mark.parametrize("name", ["a..b.", "x" * 64 + ".b."])
def test_lookup_of_an_invalid_name_fails_without_sending_a_query(name: str, serve: Serve) -> None:
    (server,) = serve(knows)
    with pytest.raises(srv_records.NotFound, match="no such host"):
        srv_records.lookup(name)
    assert not server.asked


def test_ndots_determines_the_order_of_search_names() -> None:
    resolvers = ResolverConfig(search=["a", "b"], dots=2)
    assert list(resolvers.names("x.y.z")) == ["x.y.z.", "x.y.z.a.", "x.y.z.b."]
    assert list(resolvers.names("x.y")) == ["x.y.a.", "x.y.b.", "x.y."]
    assert list(resolvers.names("x.")) == ["x."]
    assert list(resolvers.names("x" * 253)) == ["x" * 253 + "."]


def test_resolv_conf_parser_clamps_out_of_range_values_and_uses_defaults_for_invalid_values(tmp_path: Path) -> None:
    file = tmp_path / "resolv.conf"
    file.write_text(
        "# nameserver 1.1.1.1\nnameserver a.name\nnameserver 127.0.0.1\nnameserver ::1\nnameserver 127.0.0.3\n"
        "nameserver 127.0.0.4\ndomain old.example\nsearch . one.example. two.example\n"
        "options ndots:20 timeout:0 attempts:x rotate\n"
    )
    expected = (["127.0.0.1", "::1", "127.0.0.3"], ["one.example", "two.example"], 15, 1, 2)
    assert read_resolv_conf(str(file)) == expected
    assert read_resolv_conf(str(tmp_path / "missing")).servers == ResolverConfig().servers


def test_query_allows_udp_responses_of_the_same_size_as_in_go(serve, monkeypatch):
    serve(has_no_record)
    queries, send = [], srv_records._send
    monkeypatch.setattr(srv_records, "_send", lambda query, *rest: queries.append(query) or send(query, *rest))
    with pytest.raises(srv_records.NotFound):
        srv_records.lookup("example.test.")
    assert (queries[0].edns, queries[0].payload) == (0, 1232)
