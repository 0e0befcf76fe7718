"""etcd and pyetcd are tested side by side with the same certificates, clients and TLS errors."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest

from pyetcd.launch.certificates import CLIENT, SERVER, Authority, CertKeyPair
from tests.transport.tls.side_by_side import REJECTED, REJECTION_TIMEOUT, TLSServer, both, run_on_both

pytestmark = pytest.mark.all

CLIENT_URL = "https://127.0.0.1:{client}"
PEER_URL = "https://127.0.0.1:{peer}"
CUT_OFF = re.compile("connection reset by peer|broken pipe|EOF")
Sides = Mapping[str, TLSServer]


class World:
    """One certificate authority (CA), a client certificate of each kind, and two servers that require mutual TLS."""

    def __init__(self, folder: Path) -> None:
        authority = Authority(folder)
        self.ca = authority.file
        self.server = authority.server()
        self.clients = {
            "good": authority.issue("good", "alice", ips=["127.0.0.1"]),
            "nameless": authority.issue("nameless", None, dns=["x"]),
            # For a wildcard name, the server looks up only the client's loopback address, so it sends no DNS query.
            "revoked": authority.issue("revoked", "bob", dns=["*.bob.example"], ips=["10.0.0.1"]),
            "expired": authority.issue("expired", "carol", days=(-9, -1)),
            "wrong usage": authority.issue("usage", "dave", usages=[SERVER]),
            "stranger": Authority(folder / "other", "other").issue("stranger", "mallory", usages=[CLIENT]),
        }
        self.crl = authority.revoke(self.clients["revoked"].serial)

    def flags(self) -> list[str]:
        return [
            "--listen-client-urls=https://127.0.0.1:{client},http://127.0.0.1:{http},https://127.0.0.1:{http}",
            "--listen-peer-urls=" + PEER_URL,
            "--listen-metrics-urls=https://127.0.0.1:{metrics}",
            f"--cert-file={self.server.cert}", f"--key-file={self.server.key}", "--client-cert-auth",
            f"--trusted-ca-file={self.ca}", f"--client-crl-file={self.crl}",
            f"--peer-cert-file={self.server.cert}", f"--peer-key-file={self.server.key}",
            f"--peer-trusted-ca-file={self.ca}", "--peer-client-cert-auth",
        ]  # fmt: skip

    def shown(self, name: str | None, tool: str) -> list[str]:
        """Return the arguments that make etcdctl or curl present a certificate."""
        pair: CertKeyPair | None = self.clients[name] if name is not None else None
        dash = "--" if tool == "curl" else ""
        if tool == "curl":
            return [f"{dash}cacert", self.ca, *(("--cert", pair.cert, "--key", pair.key) if pair else ())]
        return [f"--cacert={self.ca}", *((f"--cert={pair.cert}", f"--key={pair.key}") if pair else ())]


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> World:
    return World(tmp_path_factory.mktemp("certificates"))


@pytest.fixture(scope="module")
def sides(world: World, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Sides]:
    with both(tmp_path_factory.mktemp("servers"), *world.flags()) as servers:
        yield servers


@pytest.mark.parametrize("name", ["good", "nameless"])
@pytest.mark.parametrize("url", [CLIENT_URL, "https://127.0.0.1:{http}"])
def test_client_with_a_valid_certificate_is_accepted(sides: Sides, world: World, name: str, url: str) -> None:
    for server in sides.values():
        done = server.etcdctl(url, *world.shown(name, "etcdctl"), "put", "a", "b")
        assert (done.returncode, done.stdout) == (0, "OK\n"), done.stderr


@pytest.mark.parametrize("name", [None, "revoked", "expired", "wrong usage", "stranger"])
def test_client_with_an_invalid_certificate_is_rejected_and_logged_as_in_etcd(
    sides: Sides, world: World, name: str | None
) -> None:
    """The etcdctl output and the log lines match, except for the timestamps in the expiry message."""

    def refused(server: TLSServer) -> dict[str, object]:
        before = len(server.lines(REJECTED, 0))
        done = server.etcdctl(CLIENT_URL, *world.shown(name, "etcdctl"), "put", "a", "b", patience=REJECTION_TIMEOUT)
        assert done.returncode == 1
        assert done.stderr.endswith("Error: context deadline exceeded\n")
        # etcdctl retries many times. The first line may belong to an earlier test, and the last line may belong to an
        # attempt that was interrupted when etcdctl exited.
        line = [line for line in server.lines(REJECTED, before + 1)[before:] if not CUT_OFF.search(line["error"])][-1]
        assert re.fullmatch(r"127\.0\.0\.1:\d+", str(line.pop("remote-addr")))
        line["error"] = re.sub(r": current time .*", "", str(line["error"]))
        return line

    logged = run_on_both(sides, refused)
    assert logged["ours"] == logged["official"]


def test_plaintext_client_on_the_tls_port_is_rejected_as_in_etcd(world: World, tmp_path: Path) -> None:
    """The test has its own servers, because the shared servers may still log the rejections of an earlier test."""

    def refused(server: TLSServer) -> set[tuple[str, str]]:
        assert server.etcdctl("http://127.0.0.1:{client}", "get", "a", patience=REJECTION_TIMEOUT).returncode == 1
        heard, _ = server.rejected("http://127.0.0.1:{client}/version")
        assert "Empty reply from server" in heard
        return {(line["error"], line["level"]) for line in server.lines(REJECTED, 2)}

    with both(tmp_path, *world.flags()) as sides:
        logged = run_on_both(sides, refused)
    assert logged["ours"] == logged["official"] != set()


def test_unsupported_tls_version_is_rejected_as_in_etcd(sides: Sides, world: World) -> None:
    answers = {}
    for side, server in sides.items():
        # Ubuntu's OpenSSL offers TLS 1.1 only at a lower security level.
        old = "--tls-max", "1.1", "--ciphers", "DEFAULT@SECLEVEL=0"
        heard, line = server.rejected(CLIENT_URL + "/version", *world.shown("good", "curl"), *old)
        answers[side] = heard, line["error"]
    assert answers["ours"] == answers["official"]


ASKED = [
    ("/version",), ("/version", "--http1.1"), ("/version", "--no-alpn"), ("/version", "--tls-max", "1.2"),
    ("/nothing",), ("//health",), ("/health",), ("/health", "-X", "POST"), ("/health", "-I"),
    ("/version", "-X", "OPTIONS"), ("/version", "-X", "OPTIONS", "--http1.1"), ("/version", "-H", "Host: evil"),
    ("/readyz?verbose&exclude=data_corruption&exclude=linearizable_read&exclude=non_learner",),
    ("/v3/kv/nothing", "-d", "{}"), ("/v3", "-d", "{}"), ("/v3beta/kv/range",),
]  # fmt: skip


@pytest.mark.parametrize("asked", ASKED, ids=" ".join)
def test_https_responses_match_etcd(sides: Sides, world: World, asked: tuple[str, ...]) -> None:
    """curl uses HTTP/2 where it can, and the headers must be in Go's order."""
    path, *arguments = asked
    ours, official = (
        sides[side].curl(CLIENT_URL + path, *world.shown("good", "curl"), *arguments) for side in ("ours", "official")
    )
    assert ours == official
    assert ours.startswith("HTTP/")


def test_json_gateway_serves_puts_and_watches_over_http2(sides: Sides, world: World, tmp_path: Path) -> None:
    """The watch streams its responses while its request is still open."""
    server, shown = sides["ours"], world.shown("good", "curl")
    put = server.curl(CLIENT_URL + "/v3/kv/put", *shown, "-d", '{"key":"Zm9v","value":"YmFy"}')
    assert put.startswith("HTTP/2 200 \n") and '"revision":' in put
    body = '{"create_request":{"key":"Zm9v","start_revision":"1"}}'
    watched = server.curl_until('"value":"YmFy"', CLIENT_URL + "/v3/watch", *shown, "-d", body)
    assert '"created":true' in watched and '"value":"YmFy"' in watched
    large = tmp_path / "large"
    large.write_text('{"key":"Zm9v","value":"' + "A" * 2_100_000 + '"}')
    refused = server.curl(CLIENT_URL + "/v3/kv/put", *shown, "-d", f"@{large}")
    assert refused.startswith("HTTP/2 400 \n") and "request is too large" in refused


@pytest.mark.parametrize("path", ["/health", "/version", "//health", "/nothing"])
@pytest.mark.parametrize("arguments", [(), ("--http1.1",), ("-X", "OPTIONS"), ("-H", "Host: evil")])
def test_metrics_port_responses_over_tls_match_etcd(
    sides: Sides, world: World, path: str, arguments: tuple[str, ...]
) -> None:
    url = "https://127.0.0.1:{metrics}" + path
    answers = [sides[side].curl(url, *world.shown("good", "curl"), *arguments) for side in ("ours", "official")]
    assert answers[0] == answers[1]
    assert answers[0].startswith("HTTP/")


def test_metrics_port_rejects_a_certificate_that_does_not_match_the_client_address(sides: Sides, world: World) -> None:
    for server in sides.values():
        _, line = server.rejected("https://127.0.0.1:{metrics}/health", *world.shown("revoked", "curl"))
        assert str(line["error"]).startswith('tls: "127.0.0.1" does not match any of DNSNames ["*.bob.example"]')
        assert (line["ip-addresses"], line["dns-names"]) == (["10.0.0.1"], ["*.bob.example"])


PEER_PATHS = [
    ("/version",), ("/version", "-X", "POST"), ("/version", "-I"), ("/version", "-X", "OPTIONS"), ("/members",),
    ("/members", "-X", "POST"), ("/members/",), ("/members/promote/1",), ("/members/promote/1", "-X", "POST"),
    ("/members/promote/x", "-X", "POST"), ("/members/promote/", "-X", "POST"), ("/members/hashkv",),
    ("/members/hashkv", "-X", "POST"), ("/members/hashkv", "-X", "GET", "-d", "x"),
    ("/members/hashkv", "-X", "GET", "-d", '{"revision":99999}'), ("/leases",), ("/leases", "-X", "POST"),
    ("/leases", "-X", "POST", "-d", "x"), ("/leases/internal",), ("/leases/internal", "-d", "x"), ("/raft",),
    ("/raft", "-X", "POST"), ("/raft", "-d", "x"), ("/raft/x",), ("/raft/stream",), ("/raft/stream/message/1",),
    ("/raft/stream/message/1", "-X", "POST"), ("/raft/snapshot",), ("/raft/snapshot", "-d", "x"),
    ("/downgrade/enabled",), ("/downgrade/enabled", "-X", "POST"), ("/health",), ("/metrics",), ("/",), ("//version",),
]  # fmt: skip


@pytest.mark.parametrize("asked", PEER_PATHS, ids=" ".join)
def test_peer_port_responses_to_a_non_member_match_etcd(sides: Sides, world: World, asked: tuple[str, ...]) -> None:
    path, *arguments = asked
    heard = []
    for side in ("ours", "official"):
        text = sides[side].curl(PEER_URL + path, *world.shown("good", "curl"), "--http1.1", *arguments)
        heard.append(re.sub(r"(?m)(?<=^Content-Length: )\d+$|\d{18,20}", "N", text) if path == "/members" else text)
    assert heard[0] == heard[1]
    assert heard[0].startswith("HTTP/1.1 ")


def test_peer_port_serves_the_raft_probing_and_hashkv_endpoints_over_tls(sides: Sides, world: World) -> None:
    for server in sides.values():
        probed = server.curl(PEER_URL + "/raft/probing", *world.shown("good", "curl"), "--http1.1")
        assert re.search(r'\n\{"OK":true,"Now":"[-0-9T:.]+Z"\}\n$', probed), probed
        hashed = server.curl(PEER_URL + "/members/hashkv", *world.shown("good", "curl"), "--http1.1", "-X", "GET",
                             "-d", '{"revision":1}')  # fmt: skip
        assert re.search(r'\{"header":\{"revision":\d+\},"hash":\d+,"compact_revision":-1,"hash_revision":1\}', hashed)


def test_http2_request_to_the_tls_peer_port_fails_as_in_etcd(sides: Sides, world: World) -> None:
    for server in sides.values():
        assert server.curl(PEER_URL + "/version", *world.shown("good", "curl")).startswith("curl: (5")


def test_tls_startup_log_lines_match_etcd(sides: Sides) -> None:
    plain = "scheme is http or unix while "
    for message, count in (
        ("starting with client TLS", 1),
        ("starting with peer TLS", 1),
        ("serving client traffic securely", 2),
        ("serving client traffic insecurely; this is strongly discouraged!", 1),
        ("serving peer traffic", 1),
        (f"{plain}key and cert files are present; ignoring key and cert files", 1),
        (f"{plain}--client-cert-auth is enabled; ignoring client cert auth for this URL", 1),
    ):
        ours, official = (sorted(map(_masked, sides[side].lines(message, count))) for side in ("ours", "official"))
        assert ours == official and len(official) == count, message


def _masked(line: dict[str, object]) -> str:
    return re.sub(r"127\.0\.0\.1:\d+", "ADDRESS", str(sorted(line.items())))
