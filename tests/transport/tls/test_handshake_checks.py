"""The individual checks of a TLS handshake, without sockets."""

from __future__ import annotations

import ipaddress
import ssl
from pathlib import Path
from unittest.mock import Mock

import pytest
from cryptography.hazmat.primitives.serialization import Encoding
from hypothesis import given
from hypothesis import strategies as st

from pyetcd.launch.certificates import Authority
from pyetcd.transport.tls.certificate_files import TLSError, certificates
from pyetcd.transport.tls.cipher_suites import DEFAULT_SUITES, OPENSSL_NAMES, forbidden_for_http2, openssl_names
from pyetcd.transport.tls.client_certificate import Certificate, read_certificate
from pyetcd.transport.tls.client_hello import ClientHello, hello_size, looks_like_tls, read_hello
from pyetcd.transport.tls.client_identity import SecurePeer, peer_common_name
from pyetcd.transport.tls.contexts import ServerContexts
from pyetcd.transport.tls.settings import TLSInfo
from pyetcd.transport.tls.verify_client import check_address, check_allowed, check_names, check_revoked


class Silent:
    def __init__(self) -> None:
        self.said: list[str] = []

    def info(self, message: str, /, **_fields: object) -> None:
        self.said.append(message)

    warn = info


def hello_of(context: ssl.SSLContext, name: str | None) -> bytes:
    """Return the first record that an OpenSSL client sends."""
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = context.wrap_bio(incoming, outgoing, server_hostname=name)
    with pytest.raises(ssl.SSLWantReadError):
        client.do_handshake()
    return outgoing.read()


@pytest.fixture
def client() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


def test_parsed_client_hello_has_the_server_name_tls_versions_and_alpn_protocols(client: ssl.SSLContext) -> None:
    client.set_alpn_protocols(["h2", "x"])
    client.minimum_version = ssl.TLSVersion.TLSv1_2
    record = hello_of(client, "etcd.example")
    assert looks_like_tls(record) and hello_size(record) == len(record)
    assert read_hello(record) == ClientHello("etcd.example", (0x0304, 0x0303), ("h2", "x"))
    client.maximum_version = ssl.TLSVersion.TLSv1_2
    assert read_hello(hello_of(client, None)) == ClientHello("", (0x0303, 0x0302, 0x0301), ("h2", "x"))


@given(st.binary(max_size=600))
def test_client_hello_parser_does_not_raise_on_random_bytes(record: bytes) -> None:
    assert isinstance(read_hello(b"\x16\x03\x01\x00\x10\x01" + record), ClientHello)
    assert hello_size(record) is None or len(record) >= 5


def test_non_tls_data_is_detected_from_its_first_bytes() -> None:
    assert not looks_like_tls(b"G") and not looks_like_tls(b"\x16\x20") and not looks_like_tls(b"\x17")
    assert looks_like_tls(b"") and looks_like_tls(b"\x16") and looks_like_tls(b"\x15\x03")


CERTIFICATE = Certificate("alice", ("a.example", "*.b.example"), (ipaddress.ip_address("10.0.0.1"),))


@pytest.mark.parametrize("host", ["a.example", "A.Example", "a.example.", "x.b.example", "10.0.0.1", "[10.0.0.1]"])
def test_hostname_check_accepts_hosts_listed_in_the_subject_alternative_names(host: str) -> None:
    assert CERTIFICATE.covers(host)


@pytest.mark.parametrize("host", ["", "b.example", "x.y.b.example", ".b.example", "alice", "10.0.0.2", "*.b.example2"])
def test_certificate_is_not_valid_for_hosts_that_do_not_match_its_names(host: str) -> None:
    assert not CERTIFICATE.covers(host)


def test_certificate_must_match_an_allowed_cn_or_hostname() -> None:
    check_allowed(CERTIFICATE, (), ())
    check_allowed(CERTIFICATE, ("bob", "alice"), ())
    check_allowed(CERTIFICATE, (), ("nowhere", "y.b.example"))
    for cns, hostnames in ((("bob",), ()), ((), ("nowhere",)), ((), ("",))):
        with pytest.raises(TLSError, match="client certificate authentication failed"):
            check_allowed(CERTIFICATE, cns, hostnames)


def test_client_address_must_match_the_certificate_sans(monkeypatch) -> None:
    assert check_address(Certificate("x", (), ()), "1.2.3.4") == ()
    assert check_address(CERTIFICATE, "10.0.0.1") == ()
    assert check_address(CERTIFICATE, "10.0.0.2") == ("a.example", "*.b.example")
    with pytest.raises(TLSError, match=r"x509: certificate is valid for 10.0.0.1, not 10.0.0.2"):
        check_address(Certificate("x", (), CERTIFICATE.ip_addresses), "10.0.0.2")
    check_names("127.0.0.1", ("localhost",))
    monkeypatch.setattr("socket.getaddrinfo", Mock(side_effect=OSError))
    with pytest.raises(TLSError, match=r'tls: "127.0.0.1" does not match any of DNSNames \["no.invalid"\]'):
        check_names("127.0.0.1", ("no.invalid",))


def test_revocation_list_is_reread_on_every_check(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    pair = authority.issue("client", "client")
    chain = certificates(Path(pair.cert).read_bytes())
    path = authority.revoke()
    check_revoked(path, chain)
    authority.revoke(pair.serial)
    with pytest.raises(TLSError, match=f"transport: certificate serial .*{pair.serial:x} revoked"):
        check_revoked(path, chain)
    authority.revoke(encoding=Encoding.PEM)
    with pytest.raises(TLSError, match="x509: malformed crl"):
        check_revoked(path, chain)
    Path(path).unlink()
    with pytest.raises(TLSError, match=f"open {path}: no such file or directory"):
        check_revoked(path, chain)


def test_common_name_and_sans_are_read_from_a_certificate(tmp_path: Path) -> None:
    pair = Authority(tmp_path).issue("c", "alice", dns=["a.example"], ips=["::1"])
    certificate = read_certificate(certificates(Path(pair.cert).read_bytes())[0])
    assert certificate == Certificate("alice", ("a.example",), (ipaddress.ip_address("::1"),))


def test_tls_context_is_cached_until_its_files_change(tmp_path: Path) -> None:
    authority, log = Authority(tmp_path), Silent()
    pair = authority.server()
    contexts = ServerContexts(TLSInfo(cert_file=pair.cert, key_file=pair.key), log)
    first = contexts.current()
    assert contexts.current() is first
    authority.server()
    second = contexts.current()
    assert second is not first and contexts.current() is second
    Path(pair.key).write_text("nothing")
    with pytest.raises(TLSError, match="tls: failed to find any PEM data in key input"):
        contexts.current()
    Path(pair.cert).unlink()
    with pytest.raises(TLSError, match="no such file or directory"):
        contexts.current()
    assert log.said == ["failed to create peer certificate", "failed to find peer cert files"]
    authority.server()
    assert contexts.current() is not second


def test_every_supported_cipher_suite_can_be_enabled_in_openssl() -> None:
    names = openssl_names(OPENSSL_NAMES)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.set_ciphers(":".join(names) + ":@SECLEVEL=1")
    chosen = {cipher["name"] for cipher in context.get_ciphers()}
    assert {*names, *DEFAULT_SUITES} <= chosen
    assert forbidden_for_http2("TLSv1.2", "ECDHE-RSA-AES128-SHA") and forbidden_for_http2("TLSv1.2", names[-1])
    assert not forbidden_for_http2("TLSv1.2", DEFAULT_SUITES[0])
    assert not forbidden_for_http2("TLSv1.3", "TLS_AES_128_GCM_SHA256")


def test_tls_peer_object_equals_its_address_string_and_exposes_the_certificate_common_name() -> None:
    peer = SecurePeer("127.0.0.1:1", "alice")
    assert peer == "127.0.0.1:1" and peer_common_name(peer) == "alice"
    assert peer_common_name(str(peer)) is None and peer_common_name("127.0.0.1:1") is None
