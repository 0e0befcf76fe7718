"""TLS flags on a running server: reloading, revocation, allowed names, ciphers, versions, sockets and identity."""

from __future__ import annotations

import re
import socket
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import grpc
import pytest
from cryptography import x509

from pyetcd.launch.certificates import Authority, CertKeyPair
from pyetcd.launch.polling import poll
from pyetcd.pb import rpc_pb2 as rpc
from tests.transport.tls.side_by_side import REJECTION_TIMEOUT, TLSServer, both

URL = "https://127.0.0.1:{client}"
# The exit code depends on whether the TLS alert or the reset arrives first.
CUT_OFF = re.compile(r"curl: \((18|56)\) .*\n")
RANGE, PUT, WATCH = "/etcdserverpb.KV/Range", "/etcdserverpb.KV/Put", "/etcdserverpb.Watch/Watch"


@contextmanager
def serving(folder: Path, *flags: str) -> Iterator[TLSServer]:
    server = TLSServer("ours", folder / "server", *flags)
    try:
        server.start()
        yield server
    finally:
        server.kill()


def secure(pair: CertKeyPair, *more: str) -> list[str]:
    return [f"--listen-client-urls={URL}", f"--cert-file={pair.cert}", f"--key-file={pair.key}", *more]


def seen(server: TLSServer, ca: str, client: CertKeyPair | None = None, **limits: ssl.TLSVersion) -> ssl.SSLSocket:
    """Return a TLS connection to the server after the handshake."""
    context = ssl.create_default_context(cafile=ca)
    context.set_alpn_protocols(["h2"])
    for name, value in limits.items():
        setattr(context, name, value)
    if client is not None:
        context.load_cert_chain(*client)
    connection = socket.create_connection(("127.0.0.1", server.client_port), 20)
    return context.wrap_socket(connection, server_hostname="localhost")


def serial(connection: ssl.SSLSocket) -> int:
    der = connection.getpeercert(binary_form=True)
    assert der is not None
    return x509.load_der_x509_certificate(der).serial_number


def let_in(server: TLSServer, ca: str, client: CertKeyPair) -> bool:
    """Return whether the server accepts the client. With TLS 1.3, a client learns of a rejection only when it reads."""
    try:
        with seen(server, ca, client) as connection:
            connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes((0, 0, 0, 4, 0, 0, 0, 0, 0)))
            return bool(connection.recv(1))
    except (ssl.SSLError, ConnectionError):
        return False


def test_certificate_and_revocation_list_are_read_at_every_handshake(tmp_path: Path) -> None:
    authority = Authority(tmp_path / "ca")
    pair, alice = authority.server(), authority.issue("alice", "alice")
    flags = [f"--trusted-ca-file={authority.file}", f"--client-crl-file={authority.revoke()}"]
    with serving(tmp_path, *secure(pair, *flags)) as server:
        assert let_in(server, authority.file, alice)
        with seen(server, authority.file, alice) as connection:
            assert serial(connection) == pair.serial
            fresh = authority.server()
            with seen(server, authority.file, alice) as second:
                assert serial(second) == fresh.serial != serial(connection)
        authority.revoke(alice.serial)
        assert not let_in(server, authority.file, alice)
        authority.revoke()
        assert let_in(server, authority.file, alice)
        Path(fresh.key).write_text("broken")
        with pytest.raises(ssl.SSLError, match="INTERNAL_ERROR"):
            seen(server, authority.file, alice)
        line = server.lines("failed to create peer certificate")[0]
        assert line["error"] == "tls: failed to find any PEM data in key input" and line["key-file"] == fresh.key
        authority.server()
        assert let_in(server, authority.file, alice)


def test_revoked_certificate_is_rejected_on_a_grpc_only_port(tmp_path: Path) -> None:
    """CVE-2026-59818: etcd did not check the revocation list on such a port."""
    authority = Authority(tmp_path / "ca")
    pair, alice, bob = authority.server(), authority.issue("alice", "alice"), authority.issue("bob", "bob")
    flags = [f"--trusted-ca-file={authority.file}", f"--client-crl-file={authority.revoke(alice.serial)}"]
    with serving(tmp_path, *secure(pair, *flags, "--listen-client-http-urls=http://127.0.0.1:{http}")) as server:
        assert let_in(server, authority.file, bob)
        assert not let_in(server, authority.file, alice)


def test_client_certificate_without_an_allowed_hostname_is_rejected_and_logged_as_in_etcd(tmp_path: Path) -> None:
    authority = Authority(tmp_path / "ca")
    good = authority.issue("good", "a", dns=["x.example", "*.good.example"])
    bad = authority.issue("bad", "one.good.example", dns=["x.example"])
    flags = [f"--trusted-ca-file={authority.file}", "--client-cert-allowed-hostname=other,one.good.example"]
    logged = {}
    with both(tmp_path, *secure(authority.server(), *flags)) as sides:
        for side, server in sides.items():
            assert let_in(server, authority.file, good)
            assert not let_in(server, authority.file, bad)
            # etcd closes the connection before it writes the log line
            lines = poll(partial(server.lines, "rejected connection on client endpoint"), 60, 0.05)
            logged[side] = lines
    for lines in logged.values():
        for line in lines:
            del line["remote-addr"]
    assert logged["ours"] == logged["official"]


def test_cipher_suites_and_max_tls_version_are_enforced(tmp_path: Path) -> None:
    authority = Authority(tmp_path / "ca")
    chosen = "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"
    flags = secure(authority.server(), f"--cipher-suites={chosen}", "--tls-max-version=TLS1.2")
    with both(tmp_path, *flags) as sides:
        for server in sides.values():
            with seen(server, authority.file) as connection:
                assert connection.version() == "TLSv1.2"
            for cipher, fits in (("ECDHE-ECDSA-AES256-GCM-SHA384", True), ("ECDHE-ECDSA-CHACHA20-POLY1305", False)):
                assert _agrees(server, "-tls1_2", "-cipher", cipher) is fits
            assert not _agrees(server, "-tls1_3")


def _agrees(server: TLSServer, *arguments: str) -> bool:
    command = ["openssl", "s_client", "-connect", server.endpoint, "-alpn", "h2", *arguments]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=30)
    return b"Cipher is (NONE)" not in done.stdout and b"Cipher is " in done.stdout


def test_unsupported_alpn_protocols_are_rejected_as_in_etcd(tmp_path: Path) -> None:
    authority = Authority(tmp_path / "ca")
    errors = {}
    with both(tmp_path, *secure(authority.server())) as sides:
        for side, server in sides.items():
            command = ["openssl", "s_client", "-connect", server.endpoint, "-servername", "etcd.example"]
            said = subprocess.run([*command, "-alpn", "nonsense,other"], stdin=subprocess.DEVNULL, capture_output=True,
                                  text=True, timeout=30).stderr  # fmt: skip
            assert "alert no application protocol" in said
            errors[side] = [
                {key: value for key, value in line.items() if key != "remote-addr"}
                for line in server.lines("rejected connection on client endpoint")
            ]
    assert errors["ours"] == errors["official"] != []


def test_auto_tls_certificate_matches_etcd_and_is_reused_after_a_restart(tmp_path: Path) -> None:
    """--auto-tls and --peer-auto-tls generate the same certificates as in etcd, except for keys and numbers."""
    shapes = {}
    flags = [f"--listen-client-urls={URL}", "--auto-tls", "--peer-auto-tls", "--self-signed-cert-validity=3",
             "--listen-peer-urls=https://127.0.0.1:{peer}"]  # fmt: skip
    with both(tmp_path, *flags) as sides:
        for side, server in sides.items():
            assert '"etcdserver"' in server.curl(URL + "/version", "-k")
            assert '"etcdserver"' in server.curl("https://127.0.0.1:{peer}/version", "-k", "--http1.1")
            folder = server.data_dir / "fixtures" / "client"
            assert (folder / "key.pem").stat().st_mode & 0o777 == 0o600
            shapes[side] = _shape(folder / "cert.pem")
            assert len(server.lines("automatically generate certificates", 2)) == 2
        ours = sides["ours"]
        before = (ours.data_dir / "fixtures" / "client" / "cert.pem").read_bytes()
        ours.stop()
        ours.start()
        assert '"etcdserver"' in ours.curl(URL + "/version", "-k")
        assert (ours.data_dir / "fixtures" / "client" / "cert.pem").read_bytes() == before
    assert shapes["ours"] == shapes["official"]


def _shape(path: Path) -> object:
    certificate = x509.load_pem_x509_certificate(path.read_bytes())
    key = certificate.public_key()
    life = certificate.not_valid_after_utc - certificate.not_valid_before_utc
    kinds = (x509.KeyUsage, x509.ExtendedKeyUsage, x509.BasicConstraints, x509.SubjectAlternativeName)
    extensions = [certificate.extensions.get_extension_for_class(kind) for kind in kinds]  # type: ignore[type-var]
    return (
        certificate.subject.rfc4514_string(),
        certificate.issuer.rfc4514_string(),
        getattr(key, "curve", key).name,
        life.days,
        [(item.critical, item.value) for item in extensions],
    )


def test_plaintext_and_tls_are_served_on_unix_sockets(tmp_path: Path) -> None:
    authority = Authority(tmp_path / "ca")
    pair = authority.server()
    flags = ["--listen-client-urls=unix://{folder}/plain:1,unixs://{folder}/secure:1", "--cert-file=" + pair.cert,
             "--key-file=" + pair.key]  # fmt: skip
    with both(tmp_path, *flags) as sides:
        for server in sides.values():
            folder = server.folder
            done = server.etcdctl(f"unix://{folder}/plain:1", "put", "a", "b")
            assert done.stdout == "OK\n", done.stderr
            done = server.etcdctl(f"unixs://{folder}/secure:1", "get", "a", f"--cacert={authority.file}",
                                  "--insecure-skip-tls-verify")  # fmt: skip
            assert done.stdout == "a\nb\n", done.stderr
            shown = server.curl("http://localhost/version", "--unix-socket", f"{folder}/plain:1")
            assert '"etcdserver"' in shown
            shown = server.curl("https://localhost/version", "--unix-socket", f"{folder}/secure:1", "--cacert",
                                authority.file)  # fmt: skip
            assert shown.startswith("HTTP/2 200")
            said = [line["address"] for line in server.lines("serving client traffic securely")]
            assert said == [f"{folder}/secure:1"]
            server.stop()
            assert not (folder / "plain:1").exists()


def _raw(port: int, first: bytes) -> bytes:
    with socket.create_connection(("127.0.0.1", port), 20) as connection:
        connection.sendall(first)
        received = b""
        try:
            while data := connection.recv(4096):
                received += data
        except ConnectionResetError:
            received += b" reset"
        return received


def test_ports_serve_the_same_protocols_as_etcd_when_http_has_a_separate_port(tmp_path: Path) -> None:
    """With --listen-client-http-urls, the other client ports serve only gRPC."""
    authority = Authority(tmp_path / "ca")
    pair = authority.server()
    flags = [f"--listen-client-urls={URL}", "--listen-client-http-urls=http://127.0.0.1:{http}",
             "--listen-metrics-urls=http://127.0.0.1:{metrics}", f"--cert-file={pair.cert}",
             f"--key-file={pair.key}"]  # fmt: skip
    heard: dict[str, list[object]] = {"ours": [], "official": []}
    with both(tmp_path, *flags) as sides:
        for side, server in sides.items():
            done = server.etcdctl(URL, f"--cacert={authority.file}", "put", "a", "b")
            assert done.stdout == "OK\n", done.stderr
            assert server.etcdctl("http://127.0.0.1:{http}", "get", "a", patience=REJECTION_TIMEOUT).returncode == 1
            heard[side] += [
                server.curl("http://127.0.0.1:{http}/version"),
                bool(CUT_OFF.fullmatch(server.curl("http://127.0.0.1:{http}/version", "--http2-prior-knowledge"))),
                server.curl("http://127.0.0.1:{metrics}/health"),
                server.curl("http://127.0.0.1:{metrics}/version"),
                _raw(server.ports["metrics"], b"nonsense\r\n\r\n"),
                [line["traffic"] for line in server.lines("serving client traffic securely")],
                [line["traffic"] for line in
                 server.lines("serving client traffic insecurely; this is strongly discouraged!")],
                re.search(r"HTTP/2 (\d+)", server.curl(URL + "/version", "--cacert", authority.file)) is not None,
                server.curl(URL + "/version", "--cacert", authority.file, "--http1.1").startswith("curl: "),
            ]  # fmt: skip
    assert heard["ours"] == heard["official"]


def test_plaintext_grpc_only_port_does_not_serve_http1(tmp_path: Path) -> None:
    flags = ["--listen-client-http-urls=http://127.0.0.1:{http}"]
    heard = {}
    with both(tmp_path, *flags) as sides:
        for side, server in sides.items():
            assert server.etcdctl("http://127.0.0.1:{client}", "put", "a", "b").stdout == "OK\n"
            answer = _raw(server.client_port, b"GET /version HTTP/1.1\r\nHost: x\r\n\r\n" + bytes(24))
            heard[side] = answer[3:4], b"HTTP/1" in answer
    assert heard["ours"] == heard["official"] == (b"\x04", False)


def test_certificate_common_name_authenticates_a_user_as_in_etcd(tmp_path: Path) -> None:
    """This requires --client-cert-auth and never applies to the gateway. A token overrides the certificate."""
    authority = Authority(tmp_path / "ca")
    people = {name: authority.issue(name, name) for name in ("root", "alice", "nobody")}
    people["nameless"] = authority.issue("nameless", None)
    flags = secure(authority.server(), "--client-cert-auth", f"--trusted-ca-file={authority.file}")
    steps = [
        ("root", "user add root:r"), ("root", "user add alice:a"), ("root", "role add r"),
        ("root", "role grant-permission r readwrite a --prefix"), ("root", "user grant-role root root"),
        ("root", "user grant-role alice r"), ("root", "put b 0"), ("root", "auth enable"),
        ("alice", "put abc 1"), ("alice", "get b"), ("alice", "get abc"), ("root", "get b"), ("nobody", "get abc"),
        ("nameless", "get abc"), ("alice", "get b --user=root:r"), ("root", "get b --user=alice:a"),
        ("alice", "auth status"), ("alice", "user list"), ("root", "user list"),
    ]  # fmt: skip
    told: dict[str, list[object]] = {"ours": [], "official": []}
    with both(tmp_path, *flags) as sides:
        for side, server in sides.items():
            for name, words in steps:
                pair = people[name]
                shown = [f"--cacert={authority.file}", f"--cert={pair.cert}", f"--key={pair.key}"]
                done = server.etcdctl(URL, *shown, *words.split())
                last = done.stderr.strip().splitlines()[-1:] if done.returncode else []
                told[side].append((name, words, done.returncode, done.stdout, last))
            for name, more in (
                ("alice", ()),
                ("alice", ("--http1.1",)),
                ("alice", ("-H", "Accept:")),
                ("nameless", ()),
            ):
                pair = people[name]
                shown = ["--cacert", authority.file, "--cert", pair.cert, "--key", pair.key]
                answer = server.curl(URL + "/v3/kv/range", *shown, *more, "-d", '{"key":"YWJj"}')
                told[side].append((name, more, answer.splitlines()[0].rstrip(), answer.splitlines()[-1]))
        # Without an Accept header, etcd uses the name in its own certificate as the user. pyetcd treats the request as
        # anonymous.
        nameless = people["nameless"]
        shown = ["--cacert", authority.file, "--cert", nameless.cert, "--key", nameless.key, "-H", "Accept:"]
        assert "user name is empty" in sides["ours"].curl(URL + "/v3/kv/range", *shown, "-d", '{"key":"YWJj"}')
    assert told["ours"] == told["official"]


def test_grpc_over_tls_handles_large_messages_concurrent_calls_and_a_slow_watch(tmp_path: Path) -> None:
    authority = Authority(tmp_path / "ca")
    with serving(tmp_path, *secure(authority.server())) as server:
        credentials = grpc.ssl_channel_credentials(Path(authority.file).read_bytes())
        options = [("grpc.max_receive_message_length", -1)]
        with grpc.secure_channel(f"localhost:{server.client_port}", credentials, options) as channel:
            put = channel.unary_unary(PUT, rpc.PutRequest.SerializeToString, rpc.PutResponse.FromString)
            get = channel.unary_unary(RANGE, rpc.RangeRequest.SerializeToString, rpc.RangeResponse.FromString)
            value = bytes(range(256)) * 4096
            waiting = [put.future(rpc.PutRequest(key=b"k%02d" % index, value=value)) for index in range(20)]
            assert [call.result(60).header.revision > 1 for call in waiting] == [True] * 20
            everything = get(rpc.RangeRequest(key=b"k", range_end=b"l"), timeout=60)
            assert [kv.value for kv in everything.kvs] == [value] * 20
            asked = rpc.WatchRequest()
            asked.create_request.key, asked.create_request.range_end = b"k", b"l"
            asked.create_request.start_revision = 1
            stream = channel.stream_stream(WATCH, rpc.WatchRequest.SerializeToString, rpc.WatchResponse.FromString)
            events = 0
            call = stream(iter([asked]), timeout=60)
            small = [get.future(rpc.RangeRequest(key=b"k00", keys_only=True)) for _ in range(200)]
            assert all(one.result(60).count == 1 for one in small)
            for answer in call:
                events += len(answer.events)
                if events == 20:
                    break
            call.cancel()
        assert server.stop() != 1
        assert not server.lines("a request failed with an unexpected error", 0)
