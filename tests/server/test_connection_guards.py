"""Every guard applies on every incoming and outgoing path. A listener, a route or a dialer without a row fails."""

import ast
import json
import socket
import ssl
import threading
from contextlib import closing, contextmanager, suppress
from http.client import HTTPSConnection
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer, ThreadingUnixStreamServer
from types import SimpleNamespace
from unittest.mock import MagicMock, patch

import pytest
from cryptography.x509.oid import ExtendedKeyUsageOID

from pyetcd.api.http import peer_port
from pyetcd.base.log_interface import NO_LOG
from pyetcd.consensus.rafthttp import prober
from pyetcd.errors import ConfigError
from pyetcd.launch.certificates import CLIENT, SERVER, Authority
from pyetcd.operations.config.command_line import parse_command_line
from pyetcd.operations.config.config import Config, build_config
from pyetcd.operations.config.flags import FLAGS, URLS
from pyetcd.server.corruption.startup_check import count_mismatches
from pyetcd.server.joining import existing_cluster
from pyetcd.server.peers.peers import Peers
from pyetcd.state.cluster.membership import MemberInfo
from pyetcd.state.mvcc.hashes import HashResult
from tests.clusters.cluster import eventually
from tests.servers import Server, command_under_test, free_ports
from tests.transport.net.on_reactor import run, until
from tests.upstream_tools import ROOT

pytestmark = pytest.mark.all

CLUSTER_ID = 0xC1


@pytest.fixture(scope="module")
def pki(tmp_path_factory):
    ca, other = Authority(tmp_path_factory.mktemp("ca")), Authority(tmp_path_factory.mktemp("other"), "other")
    names = {"dns": ["localhost"], "ips": ["127.0.0.1"]}
    pairs = {
        "valid": ca.server(),
        "untrusted": other.server(),
        "revoked": ca.server("revoked"),
        "expired": ca.issue("expired", days=(-2, -1), **names),
        "client only": ca.issue("client", usages=[CLIENT], **names),
        "server only": ca.issue("server-only", usages=[SERVER], **names),
        "any usage": ca.issue("any", usages=[ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE], **names),  # etcd accepts it
        "other address": ca.issue("address", ips=["127.0.0.9"]),
        "name not allowed": ca.issue("name", ips=["127.0.0.1"]),
        "common name only": ca.issue("common", "localhost"),
    }
    return SimpleNamespace(ca=ca.file, crl=ca.revoke(pairs["revoked"].serial), pairs=pairs)


def tls_flags(pki, prefix):
    cert, key = pki.pairs["valid"]
    return [f"--{prefix}cert-file={cert}", f"--{prefix}key-file={key}", f"--{prefix}trusted-ca-file={pki.ca}"]


# -- outgoing ---------------------------------------------------------------------------------------------------------


class PeerHandler(BaseHTTPRequestHandler):
    def handle(self):
        with (
            suppress(OSError),
            self.server.context.wrap_socket(self.request.dup(), server_side=True) as secure,
            secure.makefile("rb") as self.rfile,
            secure.makefile("wb") as self.wfile,
        ):
            super().handle()
        self.server.has_closed_connection = True

    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.requests.append((self.path, self.headers["X-Etcd-Cluster-ID"], self.client_address))
        body = json.dumps({"etcdcluster": "3.7.0", "header": {}, "hash": 2}).encode()
        head = b"HTTP/1.0 200 OK\r\nX-Etcd-Cluster-ID: %x\r\nContent-Length: %d\r\n\r\n"
        self.wfile.write(head % (self.server.cluster_id, len(body)) + body)

    do_POST = do_GET


@contextmanager
def fake_peer(pair, *, unix=False, cluster_id=CLUSTER_ID):
    """Run a TLS 1.2 server that records the requests that reach it."""
    kind, address = (ThreadingUnixStreamServer, "localhost:1") if unix else (ThreadingTCPServer, ("127.0.0.1", 0))
    with kind(address, PeerHandler) as peer:
        peer.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        peer.context.maximum_version = ssl.TLSVersion.TLSv1_2
        peer.context.load_cert_chain(*pair)
        peer.url = f"unixs://{address}" if unix else f"https://localhost:{peer.server_address[1]}"
        peer.requests, peer.has_closed_connection, peer.cluster_id = [], False, cluster_id
        thread = threading.Thread(target=peer.serve_forever, args=(0.002,))
        thread.start()
        try:
            yield peer
        finally:
            peer.shutdown()
            thread.join()


def follower_of(peer):
    member = MagicMock(id=1, leader=2, cluster_id=CLUSTER_ID)
    member.limits.request_timeout = 60
    member.store.values.limit = member.applier.committed_bytes = 0
    member.membership.members = {2: MemberInfo(2, (peer.url,))}
    member.membership.sorted = member.membership.members.values
    return member


def at_startup(action):
    def send(config, peer, _is_done):
        with suppress(ConfigError), patch.object(existing_cluster, "_PROBE_TIMEOUT", 60):
            action(config._replace(initial_cluster=f"default=http://127.0.0.1:1,b={peer.url}"), follower_of(peer))

    return send


def while_running(action):
    def send(config, peer, is_done):
        async def scene(reactor):
            parts = MagicMock(config=config, log=NO_LOG, member=follower_of(peer))
            parts.loop.reactor = reactor
            peers = Peers(parts, bool, bool)
            peers.snapshot_sent = MagicMock()
            action(peers, (peer.url,))
            try:
                await until(reactor, is_done)
            finally:
                peers.stop()

        with patch("pyetcd.server.peers.peers.ReceivedSnapshotFiles"), patch.object(prober, "INTERVAL", 0.01):
            run(scene)

    return send


def forwarded(path):
    return while_running(lambda peers, _: peers.post_to_leader(path, b"", bool))


def send_message(peers, urls):
    peers.transport.add_remote(2, urls)
    peers.send([(2, b"\x08\x08")])


def send_snapshot(peers, urls):
    async def database():
        yield b"data"

    peers.transport.add_peer(2, urls)
    peers.transport.send_snapshot(2, b"\x08\x07", database())


def check_hash(config, member):
    return count_mismatches(member, config, HashResult(1, 0, 0), NO_LOG)


def check_versions(config, member):
    existing_cluster._check_versions(config, list(member.membership.sorted()), CLUSTER_ID)


def check_bootstrap(config, member):
    existing_cluster.check_not_bootstrapped(config, 1, list(member.membership.sorted()))


OUTGOING = {
    "join": ("/members", at_startup(lambda config, _: existing_cluster.fetch_join_info(config))),
    "bootstrap check": ("/members", at_startup(check_bootstrap)),
    "version at join": ("/version", at_startup(check_versions)),
    "downgrade at join": ("/downgrade/enabled", at_startup(check_versions)),
    "initial hash": ("/members/hashkv", at_startup(check_hash)),
    "periodic hash": ("/members/hashkv", while_running(lambda peers, _: peers.client.request_hashes(1, bool))),
    "version": ("/version", while_running(lambda peers, _: peers.client.request_versions(bool))),
    "renewal batch": ("/leases/batch", forwarded("/leases")),
    "renewal": ("/leases", forwarded("/leases")),
    "time to live batch": ("/leases/internal/batch", forwarded("/leases/internal")),
    "time to live": ("/leases/internal", forwarded("/leases/internal")),
    "promotion": ("/members/promote/", forwarded("/members/promote/3")),
    "message": ("/raft", while_running(send_message)),
    "snapshot": ("/raft/snapshot", while_running(send_snapshot)),
    "stream": ("/raft/stream/", while_running(lambda peers, urls: peers.transport.add_peer(2, urls))),
    "probe": ("/raft/probing", while_running(lambda peers, urls: peers.transport.add_peer(2, urls))),
}
REJECTED_PEERS = [
    ("untrusted", []),
    ("untrusted", ["--peer-auto-tls"]),
    ("expired", []),
    ("client only", []),
    ("other address", []),
    ("common name only", []),
    ("valid", ["--peer-cert-allowed-cn=other"]),
    ("valid", ["--peer-cert-allowed-hostname=other.example"]),
    ("valid", ["--tls-min-version=TLS1.3"]),
    ("valid", ["--tls-max-version=TLS1.2", "--cipher-suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"]),
]


def configured(*flags):
    return build_config(parse_command_line(["--election-timeout=50000", *flags]))


def delivered(path, config, peer):
    """Use an outgoing path. Return the cluster ID and the source address that the peer has seen."""
    route, send = OUTGOING[path]

    def seen():
        return [row[1:] for row in peer.requests if row[0] == route or (route[-1] == "/" and row[0].startswith(route))]

    send(config, peer, seen)
    return seen()[0]


@pytest.mark.parametrize("path", OUTGOING)
@pytest.mark.parametrize(("certificate", "flags"), REJECTED_PEERS)
def test_peer_that_fails_a_tls_check_receives_no_request(path, certificate, flags, pki):
    with fake_peer(pki.pairs[certificate]) as peer:
        OUTGOING[path][1](configured(*tls_flags(pki, "peer-"), *flags), peer, lambda: peer.has_closed_connection)
    assert peer.has_closed_connection and peer.requests == []


@pytest.mark.parametrize("path", OUTGOING)
def test_request_to_a_valid_peer_has_the_certificate_cluster_id_and_local_address(path, pki, monkeypatch):
    try:
        socket.create_server(("127.0.0.2", 0)).close()
    except OSError:
        pytest.skip("this system has only one loopback address")
    monkeypatch.setattr(Config, "local_address", "127.0.0.2")
    with fake_peer(pki.pairs["valid"]) as peer:
        peer.context.verify_mode = ssl.CERT_REQUIRED
        peer.context.load_verify_locations(pki.ca)
        cluster_id, source = delivered(
            path, configured(*tls_flags(pki, "peer-"), "--peer-cert-allowed-cn=server"), peer
        )
    assert source[0] == "127.0.0.2"
    assert cluster_id == (None if path in ("join", "bootstrap check", "probe") else "c1")


@pytest.mark.parametrize("path", OUTGOING)
def test_request_reaches_a_peer_on_a_unix_socket(path, pki, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with fake_peer(pki.pairs["valid"], unix=True) as peer:
        assert delivered(path, configured(*tls_flags(pki, "peer-"), "--peer-cert-allowed-hostname=127.0.0.1"), peer)


@pytest.mark.parametrize("path", OUTGOING)
def test_automatic_tls_without_certificate_files_ignores_leftover_settings(path, pki):
    config = configured("--peer-auto-tls", "--peer-trusted-ca-file=missing", "--peer-cert-allowed-cn=other")
    with fake_peer(pki.pairs["untrusted"]) as peer:
        assert delivered(path, config, peer)


@pytest.mark.parametrize(("cluster_id", "mismatches"), [(CLUSTER_ID, 1), (0xC2, 0)])
def test_different_hash_counts_only_if_it_comes_from_the_same_cluster(cluster_id, mismatches, pki):
    with fake_peer(pki.pairs["valid"], cluster_id=cluster_id) as peer:
        assert check_hash(configured(*tls_flags(pki, "peer-")), follower_of(peer)) == mismatches


# -- incoming ---------------------------------------------------------------------------------------------------------

CHECKS_SOURCE_ADDRESS = {
    "listen-client-urls": False,
    "listen-client-http-urls": False,
    "inherited-client-urls": False,
    "listen-metrics-urls": True,
    "listen-peer-urls": True,
}
CHECKS_CLUSTER_ID = {
    "GET /members": False,
    "GET /members/hashkv": True,
    "GET /version": False,
    "GET /downgrade/enabled": False,
    "POST /members/promote/": False,
    "POST /leases": False,
    "POST /leases/internal": False,
    "POST /leases/batch": True,
    "POST /leases/internal/batch": True,
    "POST /raft": True,
    "POST /raft/snapshot": True,
    "GET /raft/stream/": True,
    "GET /raft/probing": False,
}


@pytest.fixture(scope="module")
def ports(pki, tmp_path_factory):
    ports = {flag: next(free_ports) for flag in CHECKS_SOURCE_ADDRESS}
    flags = [f"--{flag}=https://127.0.0.1:{port}" for flag, port in ports.items()]
    for side, prefix in (("client", ""), ("peer", "peer-")):
        flags += [*tls_flags(pki, prefix), f"--{prefix}auto-tls", f"--{side}-crl-file={pki.crl}"]
        flags.append(f"--{side}-cert-allowed-hostname=localhost,127.0.0.9")
    flags += ["--tls-min-version=TLS1.3", "--inherited-from=http://127.0.0.1:1"]
    with Server(command_under_test(), tmp_path_factory.mktemp("server"), flags):
        eventually(lambda: all(is_served(port, client_context(pki, "valid")) for port in ports.values()))
        yield ports


def client_context(pki, certificate):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(pki.ca)
    if certificate:
        context.load_cert_chain(*pki.pairs[certificate])
    return context


def is_served(port, context):
    """Return whether the server responds to the HTTP/2 preface, either with its settings or with an HTTP/1.1 error."""
    context.set_alpn_protocols(["h2"])
    with (
        suppress(ConnectionError, ssl.SSLError),
        socket.create_connection(("127.0.0.1", port), 60) as plain,
        context.wrap_socket(plain, server_hostname="localhost") as secure,
    ):
        secure.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        return bool(secure.recv(1))
    return False


@pytest.mark.parametrize("flag", CHECKS_SOURCE_ADDRESS)
def test_listener_serves_only_clients_that_pass_every_tls_check(flag, ports, pki):
    clients = {name: client_context(pki, name) for name in (None, *pki.pairs)}
    clients["TLS 1.2"] = client_context(pki, "valid")
    clients["TLS 1.2"].maximum_version = ssl.TLSVersion.TLSv1_2
    served = {name for name, context in clients.items() if is_served(ports[flag], context)}
    assert served == {"valid", "client only"} | (set() if CHECKS_SOURCE_ADDRESS[flag] else {"other address"})


@pytest.mark.parametrize("route", CHECKS_CLUSTER_ID)
def test_request_from_another_cluster_is_rejected_on_the_routes_that_check_the_id(route, ports, pki):
    context = client_context(pki, "valid")
    headers = {"X-Etcd-Cluster-ID": "c2", "X-Server-Version": "3.7.1", "X-Min-Cluster-Version": "3.0.0"}
    with closing(HTTPSConnection("127.0.0.1", ports["listen-peer-urls"], timeout=60, context=context)) as connection:
        connection.request(*route.split(), headers=headers)
        response = connection.getresponse()
        assert ((response.status, response.read()) == (412, b"cluster ID mismatch\n")) == CHECKS_CLUSTER_ID[route]


# -- completeness -----------------------------------------------------------------------------------------------------


def test_every_listener_has_a_row():
    urls = {name for name, flag in FLAGS.items() if flag.kind is URLS and "advertise" not in name}
    assert urls - {"inherited-from"} == set(CHECKS_SOURCE_ADDRESS)


def test_every_route_of_the_peer_port_has_an_incoming_and_an_outgoing_row():
    member = MagicMock(**{"membership.cluster_id": CLUSTER_ID})
    with patch.object(peer_port, "HTTPRouter") as router, patch.object(peer_port, "GatewayFactory"):
        peer_port.peer_site(member, MagicMock(), "3.7.1", NO_LOG, MagicMock())
    routes = {*router.call_args.args[0], *router.call_args.kwargs["prefixes"]}
    assert routes == {row.split()[1] for row in CHECKS_CLUSTER_ID} == {route for route, _ in OUTGOING.values()}


def test_connections_are_created_only_in_the_modules_that_the_tables_cover():
    """The discovery service is not a member, and has its own TLS flags (tests/clusters/test_discovery.py)."""
    expected = {
        "ClientContexts": {"peer_dialer", "discovery_service"},
        "Dialer": {"peer_dialer", "skip_tls_verification"},
        "TCP4ClientEndpoint": {"dialer"},
        "peer_dialer": {"peers", "startup_requests"},
        "PeerClient": {"peer_requests", "startup_requests"},
        "PeerConnection": {"peer_client", "pipeline", "prober", "peer"},
        "startup_requests": {"existing_cluster", "startup_check", "import_checks"},
        "ServerContexts": {"listeners"},
        "listen_on": {"accept_connections"},
    }
    unused = ("SSLContext", "HTTPConnection", "HTTPSConnection", "urlopen", "Agent", "create_connection", "connectTCP")
    found = {}
    for package in ("api", "consensus", "member", "operations", "server"):
        for path in (ROOT / "pyetcd" / package).rglob("*.py"):
            for node in ast.walk(ast.parse(path.read_text())):
                name = isinstance(node, ast.Call) and getattr(node.func, "attr", getattr(node.func, "id", ""))
                if name in expected or name in unused:
                    found.setdefault(name, set()).add(path.stem)
    assert found == expected
