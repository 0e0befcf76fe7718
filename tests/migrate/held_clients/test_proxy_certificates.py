"""deploy/etcd_proxy.py admits the same client certificates as etcd."""

from __future__ import annotations

import datetime
import socket
import ssl
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding

from deploy import etcd_proxy
from pyetcd.launch.certificates import BOTH, DAY, SERVER, Authority
from tests.clusters.cluster import eventually
from tests.migrate.held_clients.holding_proxy import HoldingProxy
from tests.migrate.migration_process import upstream_server
from tests.upstream_tools import require_tool


class Intermediate(Authority):
    def __init__(self, root, name, usages=()):
        super().__init__(root.folder / name, name)
        builder = root._builder(self._name, self._key, (-1, 30)).add_extension(x509.BasicConstraints(True, None), True)
        if usages:
            builder = builder.add_extension(x509.ExtendedKeyUsage(usages), False)
        pair = root._write(name, builder, self._key)
        self.file, self.serial = pair.cert, pair.serial


def concatenate(path, *files):
    Path(path).write_text("".join(Path(each).read_text() for each in files))
    return path


class TlsClient:
    """A client that sends the certificates of ``chain`` after its own, and resumes its TLS sessions."""

    def __init__(self, authority, *chain):
        pair = authority.issue("client", "client")
        self.serial, self._context, self._sessions = pair.serial, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), {}
        self._context.check_hostname, self._context.verify_mode = False, ssl.CERT_NONE
        self._context.load_cert_chain(concatenate(pair.cert, pair.cert, *(each.file for each in chain)), pair.key)

    def is_admitted(self, endpoint):
        with (
            suppress(ssl.SSLError, ConnectionError),
            socket.create_connection(endpoint.split(":"), 60) as plain,
            self._context.wrap_socket(plain, session=self._sessions.get(endpoint)) as connection,
        ):
            connection.sendall(b"GET /version HTTP/1.1\r\nHost: etcd\r\n\r\n")
            response = connection.recv(4096)
            self._sessions[endpoint] = connection.session
            return b" 200 " in response
        return False


@contextmanager
def etcd_and_proxy(folder, authority, *flags):
    require_tool("etcd")
    server, pair = upstream_server(folder / "etcd"), authority.server()
    url, flags = f"https://{server.endpoint}", (f"--cert-file={pair.cert}", f"--key-file={pair.key}", *flags)
    server.flags += (*flags, "--client-cert-auth", f"--listen-client-urls={url}", f"--advertise-client-urls={url}")
    access = f"--cacert={authority.file}", f"--cert={pair.cert}", f"--key={pair.key}"
    with server, HoldingProxy(url, folder / "proxy", *flags, *access) as proxy:
        yield server, proxy


def admitted(programs, clients):
    direct, proxied = ([client.is_admitted(each.endpoint) for client in clients] for each in programs)
    assert proxied == direct
    return proxied


def expired_list(authority, *serials):
    past = datetime.datetime.now(datetime.UTC) - DAY
    entries = [x509.RevokedCertificateBuilder(serial, past).build() for serial in serials]
    builder = x509.CertificateRevocationListBuilder(authority._name, past - DAY, past, [], entries)
    return builder.add_extension(x509.CRLNumber(1), False).sign(authority._key, hashes.SHA256())


@pytest.mark.all
def test_file_with_intermediate_cas_admits_only_their_own_clients(tmp_path):
    root = Authority(tmp_path / "pki")
    ours, sibling = Intermediate(root, "ours"), Intermediate(root, "sibling")
    for_both, for_servers = Intermediate(root, "both", BOTH), Intermediate(root, "servers", [SERVER])
    file = concatenate(tmp_path / "ca.pem", ours.file, for_both.file, for_servers.file)
    with etcd_and_proxy(tmp_path, ours, f"--trusted-ca-file={file}") as programs:
        assert all(admitted(programs, [TlsClient(ours), TlsClient(ours, ours, root), TlsClient(for_both)]))
        others = TlsClient(sibling, sibling, root), TlsClient(sibling, ours), TlsClient(root), TlsClient(for_servers)
        assert not any(admitted(programs, others))
        assert [each["problem"] for each in programs[1].check()["members"].values()] == [""]
    assert "TRUSTED" not in file.read_text()


@pytest.mark.all
def test_expired_and_replaced_revocation_lists_reject_the_same_clients_as_in_etcd(tmp_path):
    first, second = Authority(tmp_path / "first"), Authority(tmp_path / "second", "second")
    team, crl = Intermediate(first, "team"), tmp_path / "crl"
    clients = [TlsClient(first), TlsClient(second), TlsClient(team, team)]

    def revoke(*serials):
        crl.with_name("new").write_bytes(expired_list(first, *serials).public_bytes(Encoding.DER))
        crl.with_name("new").replace(crl)

    revoke(clients[0].serial, 1, 2)
    file = concatenate(tmp_path / "ca.pem", first.file, second.file)
    with etcd_and_proxy(tmp_path, first, f"--trusted-ca-file={file}", f"--client-crl-file={crl}") as programs:
        proxy = programs[1]
        assert admitted(programs, clients) == [False, True, True]
        revoke(clients[1].serial, team.serial)
        eventually(lambda: "list was reloaded" in proxy.log_text())
        assert admitted(programs, clients) == [True, False, False]
        crl.unlink()
        eventually(lambda: "New connections are rejected" in proxy.log_text())
        assert not any(admitted(programs, clients))
        proxy.hold()
        revoke()
        proxy.route(programs[0].endpoint)
        assert all(admitted(programs, clients))


@pytest.mark.parametrize("encoding", [Encoding.DER, Encoding.PEM])
def test_serial_numbers_have_whole_bytes_and_no_sign_byte(tmp_path, encoding):
    crl = expired_list(Authority(tmp_path), 1, 0x80, 0x100).public_bytes(encoding)
    assert etcd_proxy.revocation_patterns(crl)[::2] == ["01.", "80.", "0100."]


def test_truncated_list_or_a_certificate_is_refused_as_a_revocation_list(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    authority = Authority(tmp_path)
    crl, pem = expired_list(authority, 1).public_bytes(Encoding.DER), Path(authority.file).read_text()
    for content in (pem.encode(), ssl.PEM_cert_to_DER_cert(pem), *(crl[:size] for size in range(len(crl)))):
        Path("clients.crl").write_bytes(content)
        with pytest.raises(etcd_proxy.ProxyError, match="not a readable revocation list"):
            etcd_proxy.RevocationList("list")
