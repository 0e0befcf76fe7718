"""DNS lookups run concurrently and with a timeout, so that an unresponsive name server does not block startup."""

from __future__ import annotations

import json
import socket
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Event, Thread
from typing import Any

import pytest

from pyetcd.consensus.rafthttp.dialer import Dialer
from pyetcd.operations.config.command_line import parse_command_line
from pyetcd.operations.config.initial_cluster import Resolver
from pyetcd.operations.config.load import load_config
from pyetcd.operations.logs.logger import Logger, LogOutput
from pyetcd.server.joining import existing_cluster
from pyetcd.server.joining.dns_and_peer_lookups import ConcurrentResolver

SOON = 0.2
OWN, SILENT = "http://127.0.0.1:1", "http://silent.test:2"


@pytest.fixture
def names(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Patch DNS so that lookups of ``silent.test`` never return and lookups of ``NUMBER.test`` succeed."""
    over, real = Event(), socket.getaddrinfo

    def look_up(host: Any, port: Any, *rest: Any, **named: Any) -> Any:
        if host == "silent.test":
            over.wait()
            raise OSError("the test is over")
        return real("127.0.0.1" if str(host).endswith(".test") else host, port, *rest, **named)

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    yield
    over.set()


class Member(BaseHTTPRequestHandler):
    """Another member of the cluster."""

    def do_GET(self) -> None:
        urls = [SILENT, OWN, f"http://1.test:{self.server.server_address[1]}"]
        members = [{"id": id, "peerURLs": [url]} for id, url in enumerate(urls, start=1)]
        answers = {"/members": members, "/version": {"etcdcluster": "3.7.0"}, "/downgrade/enabled": False}
        self.send_response(200)
        self.send_header("X-Etcd-Cluster-ID", "7")
        self.end_headers()
        self.wfile.write(json.dumps(answers[self.path]).encode())

    def log_message(self, *_: object) -> None: ...


@pytest.mark.usefixtures("names")
def test_member_joins_when_one_peer_name_cannot_be_resolved(monkeypatch: pytest.MonkeyPatch) -> None:
    """Only lookups of the unresolvable name have a short timeout, so that all other requests can be slow."""

    def connect(dialer, url, protocol, original=Dialer.connect):
        return original(Dialer(dialer.reactor, SOON) if url == SILENT else dialer, url, protocol)

    def lookups(hosts: list[str], resolve: Resolver) -> Resolver:
        short, normal = ConcurrentResolver(hosts, SOON, resolve), ConcurrentResolver(hosts, resolve=resolve)
        return lambda host: short(host) if host == "silent.test" else normal(host)

    monkeypatch.setattr(Dialer, "connect", connect)
    monkeypatch.setattr(existing_cluster, "ConcurrentResolver", lookups)
    server = ThreadingHTTPServer(("127.0.0.1", 0), Member)
    Thread(target=server.serve_forever, daemon=True).start()
    cluster = f"a={SILENT},b={OWN},c=http://127.0.0.1:{server.server_address[1]}"
    flags = ["--name=b", f"--initial-advertise-peer-urls={OWN}", f"--initial-cluster={cluster}"]
    config, _ = load_config(["test"], parse_command_line(flags), {}, Logger(LogOutput([])))
    try:
        assert existing_cluster.fetch_join_info(config).own_id == 2
    finally:
        server.shutdown()
        server.server_close()


@pytest.mark.usefixtures("names")
def test_unanswered_lookup_does_not_delay_other_lookups() -> None:
    resolve = ConcurrentResolver(["silent.test", *(f"{number}.test" for number in range(9))], 60)
    assert {resolve(f"{number}.test") for number in range(9)} == {"127.0.0.1"}
    assert ConcurrentResolver(["silent.test"], SOON)("silent.test") == "silent.test"
