"""Certificates that Go and OpenSSL treat differently, and the checks before an import and in a plan."""

import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from pyetcd.base.log_interface import NO_LOG
from pyetcd.cli.migrate.certificate_findings import certificate_findings
from pyetcd.errors import ConfigError
from pyetcd.launch.certificates import CLIENT, SERVER, Authority
from pyetcd.launch.ports import free_port
from pyetcd.operations.config.command_line import parse_command_line
from pyetcd.operations.config.config import build_config
from pyetcd.server.import_checks import check_can_start
from pyetcd.server.joining.startup_requests import startup_requests
from pyetcd.state.cluster.membership import MemberInfo
from pyetcd.transport.tls.certificate_files import certificates
from pyetcd.transport.tls.client_certificate import read_certificate
from pyetcd.transport.tls.client_contexts import ClientContexts, ServerRejected
from pyetcd.transport.tls.contexts import ServerContexts
from tests.clusters.cluster import Cluster
from tests.plugins.cleanup import after_test
from tests.servers import UPSTREAM_ETCD, NotReady, command_under_test

LOCAL = {"ips": ["127.0.0.1"]}
ANY_USAGE = x509.ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE
PATIENT = "--election-timeout=30000"  # also limits the wait for a handshake
URLS = ("--listen-client-urls", "--listen-peer-urls", "--initial-advertise-peer-urls")


class OddAuthority(Authority):
    """A CA that applies the function ``change`` to the builder of each certificate."""

    has_key_identifiers = False

    def __init__(self, folder, change=lambda builder: builder):
        self.change = change
        super().__init__(folder, "ca")
        self.change = lambda builder: builder

    def _builder(self, *arguments):
        return self.change(super()._builder(*arguments))

    def issue_with(self, extension, **names):
        self.change = lambda builder: builder.add_extension(extension, False)
        return self.issue("odd", "odd", **names)


def raw_extension(oid, value):
    return x509.UnrecognizedExtension(x509.ObjectIdentifier(oid), bytes.fromhex(value))


def flags(pair, ca, prefix="peer-"):
    return [
        f"--{prefix}cert-file={pair.cert}",
        f"--{prefix}key-file={pair.key}",
        f"--{prefix}trusted-ca-file={ca.file}",
    ]


def configured(*arguments):
    return build_config(parse_command_line([*(f"{flag}=https://127.0.0.1:1" for flag in URLS), *arguments]))


def findings(*arguments, login=("", "")):
    found = certificate_findings(configured(*arguments), login, has_peers=True)
    return "\n".join(f"{each.level}: {each.text}" for each in found)


@pytest.fixture
def ca(tmp_path):
    return OddAuthority(tmp_path / "ca")


BROKEN = {
    "differs from the CA's subject": lambda ca: ca.issue("m", "ca", **LOCAL),
    "only the key ID": lambda ca: ca.issue_with(
        x509.AuthorityKeyIdentifier(None, [x509.DirectoryName(ca._name)], 5), **LOCAL
    ),
    "no nsCertType": lambda ca: ca.issue_with(raw_extension("2.16.840.1.113730.1.1", "03020640"), **LOCAL),
    "has expired": lambda ca: ca.issue("m", "m", days=(-2, -1), **LOCAL),
    "not valid for 127.0.0.1": lambda ca: ca.issue("m", "m", dns=["other"]),
}


@pytest.mark.parametrize("text", BROKEN)
def test_unusable_peer_certificate_blocks_a_plan_and_an_import_unless_the_member_is_alone(text, ca):
    arguments = flags(BROKEN[text](ca), ca)
    assert findings(*arguments).startswith("blocker") and text in findings(*arguments)
    alone = {1: MemberInfo(1, ("https://127.0.0.1:1",))}
    check_can_start(configured(*arguments), 1, alone)
    with pytest.raises(ConfigError, match=text):
        check_can_start(configured(*arguments), 1, {**alone, 2: MemberInfo(2, ())})


def test_separate_cas_and_single_purpose_certificates_have_no_problems(ca, tmp_path):
    server, client = ca.issue("s", "s", usages=[SERVER], **LOCAL), ca.issue("c", "c", usages=[CLIENT])
    own_client = f"--peer-client-cert-file={client.cert}", f"--peer-client-key-file={client.key}"
    assert not findings(*flags(server, Authority(tmp_path, "ca"), ""), *flags(server, ca), *own_client)


def test_plan_checks_the_certificate_of_its_own_client(ca):
    assert "blocker" in findings(*flags(ca.server(), ca, ""), login=ca.issue("client", "ca"))


@pytest.mark.parametrize("suites", [[], ["--cipher-suites=TLS_AES_128_GCM_SHA256"]])
def test_rsa_keys_of_1024_bits_are_accepted_as_in_etcd(suites, tmp_path, monkeypatch):
    monkeypatch.setattr(ec, "generate_private_key", lambda _: rsa.generate_private_key(65537, 1024))
    ca = Authority(tmp_path)
    assert not findings(*flags(ca.server(), ca), *suites)


def test_server_certificate_that_only_etcd_accepts_from_clients_causes_a_warning(ca):
    key_encipherment = raw_extension("2.5.29.15", "03020520")
    for pair in (ca.issue("m", "m", usages=[ANY_USAGE]), ca.issue_with(key_encipherment)):
        assert findings(*flags(pair, ca, "")).startswith("warning: clients cannot share")


def test_only_client_ca_with_any_extended_key_usage_blocks_a_plan(ca, tmp_path):
    odd = OddAuthority(tmp_path, lambda builder: builder.add_extension(x509.ExtendedKeyUsage([ANY_USAGE]), False))
    assert findings(*flags(ca.server(), odd, "")).startswith("blocker: the CA 'ca'")


def test_subject_outside_the_name_constraints_gets_its_own_remedy(ca, tmp_path):
    constraints = x509.NameConstraints([x509.DirectoryName(ca._name)], None)
    odd = OddAuthority(tmp_path, lambda builder: builder.add_extension(constraints, False))
    assert "name constraints permit" in findings(*flags(odd.server(), odd))


def test_missing_peer_ca_flag_prevents_an_import_unless_the_system_trusts_the_ca(ca, monkeypatch):
    config = configured(*flags(ca.server(), ca)[:2])
    stopped = {id: MemberInfo(id, (f"https://127.0.0.1:{free_port()}",)) for id in (1, 2)}
    with pytest.raises(ConfigError, match="Set --peer-trusted-ca-file"):
        check_can_start(config, 1, stopped)
    monkeypatch.setenv("SSL_CERT_FILE", ca.file)
    check_can_start(config, 1, stopped)


def test_two_cas_with_one_name_cause_a_warning(ca, tmp_path):
    Path(ca.file).write_text(Path(ca.file).read_text() + Path(Authority(tmp_path, "ca").file).read_text())
    assert f"warning: {ca.file} has several CAs named 'ca'" in findings(*flags(ca.server(), ca, ""))


def test_name_constraints_do_not_apply_to_the_common_name(tmp_path):
    constraints = x509.NameConstraints([x509.DNSName("example")], None)
    ca = OddAuthority(tmp_path, lambda builder: builder.add_extension(constraints, True))
    assert not findings(*flags(ca.issue("m", "john.doe", **LOCAL), ca))


def test_ca_with_serial_number_zero_works_if_cryptography_rejects_it(tmp_path, monkeypatch):
    def without_serial(builder):
        builder._serial_number = 1
        return builder

    ca, load = OddAuthority(tmp_path, without_serial), x509.load_der_x509_certificate
    der = certificates(Path(ca.file).read_bytes())[0].replace(b"\2\1\1\x30", b"\2\1\0\x30", 1)
    Path(ca.file).write_text(ssl.DER_cert_to_PEM_cert(der))
    pair = ca.server()
    Path(pair.cert).write_text(Path(pair.cert).read_text() + Path(ca.file).read_text())
    monkeypatch.setattr(x509, "load_der_x509_certificate", lambda data: load(b"" if data == der else data))
    monkeypatch.delattr(x509, "load_pem_x509_certificate")
    assert not findings(*flags(pair, ca), f"--peer-crl-file={ca.revoke(7)}")
    assert "blocker" in findings(*flags(ca.issue("m", "ca", **LOCAL), ca))


@pytest.mark.parametrize(
    "oid, value", [("2.5.29.19", "3003020100"), ("2.5.29.19", "3003010100"), ("2.5.29.15", "03020081")]
)
def test_irregular_extension_does_not_hide_the_names(oid, value, ca):
    pair = ca.issue_with(raw_extension(oid, value), **LOCAL)
    assert read_certificate(certificates(Path(pair.cert).read_bytes())[0]).covers("127.0.0.1")


@pytest.mark.parametrize("value", ["", "30", "3080", "3003870101", "30038201ff", "3003820561"])
def test_unreadable_names_are_an_error(value, ca):
    der = certificates(Path(ca.issue_with(raw_extension("2.5.29.17", value)).cert).read_bytes())[0]
    with pytest.raises(ValueError, match="malformed"):
        read_certificate(der)


def test_short_wildcard_of_a_peer_matches_exactly_one_label(ca):
    info, accepted = configured(*flags(ca.issue("m", "etcd", dns=["*.etcd"]), ca)).peer_tls, []
    for host in ("m1.etcd", "M_2.etcd", "etcd", "a.m1.etcd", "m1.other", "127.0.0.1"):
        contexts, up, down = ClientContexts(info, match_common_name=False), ssl.MemoryBIO(), ssl.MemoryBIO()
        client = contexts.current().wrap_bio(down, up, server_hostname=host)
        for side in (client, ServerContexts(info, NO_LOG).current().wrap_bio(up, down, server_side=True)) * 3:
            with suppress(ssl.SSLWantReadError):
                side.do_handshake()
        with suppress(ServerRejected):
            contexts.verify_server(client)
            accepted.append(host)
    assert accepted == ["m1.etcd", "M_2.etcd"]


@pytest.mark.parametrize("flag", ["--auth-token", "--access-log", "--record-encryption-key-file"])
def test_unusable_flag_prevents_an_import(flag, tmp_path):
    with pytest.raises(ConfigError, match=flag):
        check_can_start(configured(f"{flag}={tmp_path}", f"--record-dir={tmp_path}"), 1, {1: MemberInfo(1, ())})


@pytest.mark.all
def test_import_is_refused_until_the_handshake_with_a_running_member_succeeds(ca, tmp_path):
    cluster = Cluster("oo", tmp_path, flags(ca.server(), ca), scheme="https")
    member, other = cluster.members.values()
    usual, others = member.flags, other.flags
    other.flags += (*flags(ca.issue("other", "ca", **LOCAL), ca),)
    with cluster:
        member.kill()
        member.command, member.flags = command_under_test(), (*usual, PATIENT)
        with pytest.raises(NotReady, match="rejects the certificate of the member at"):
            member.start()
        other.kill()
        member.command, other.flags = UPSTREAM_ETCD, others
        member.flags = usual
        other.launch()
        member.start()
        member.kill()
        member.command = command_under_test()
        member.flags += (*flags(Authority(tmp_path / "stranger").server(), ca), PATIENT)
        with pytest.raises(NotReady, match=r"cannot import .* no CA in"):
            member.start()
        assert [path.name for path in member.data_dir.iterdir()] == ["member"]
        member.flags = usual
        member.start()


def test_request_fails_without_a_timeout_if_the_peer_closes_its_tls_connection(ca):
    config, errors = configured(*flags(ca.server(), ca)), []

    def read_and_close():
        context = ServerContexts(config.peer_tls, NO_LOG).current()
        with context.wrap_socket(listener.accept()[0], server_side=True) as connection:
            connection.recv(4096)

    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor(1) as pool:
        after_test.callback(pool.submit(read_and_close).result)
        with startup_requests(config, 60) as requests:
            url = f"https://127.0.0.1:{listener.getsockname()[1]}"
            assert not list(requests.get([[url]], "/version", bool, on_error=errors.append))
    assert [type(error) for error in errors] == [ConnectionError]


def test_doubtful_certificate_prevents_an_import_if_the_other_member_is_silent_but_not_if_it_is_stopped(ca, tmp_path):
    config = configured(*flags(Authority(tmp_path / "stranger").server(), ca))
    with socket.create_server(("127.0.0.1", free_port())) as silent:
        members = {id: MemberInfo(id, (f"https://127.0.0.1:{silent.getsockname()[1]}",)) for id in (1, 2)}
        with pytest.raises(ConfigError, match="no CA in"):
            check_can_start(config, 1, members)
    check_can_start(configured(*flags(Authority(tmp_path / "stranger2").server(), ca), PATIENT), 1, members)


@contextmanager
def other_member(respond):
    """Yield a cluster's members. The function ``respond`` handles one connection to the member with the ID 2."""

    def serve():
        with listener.accept()[0] as connection, suppress(OSError):
            respond(connection)

    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor(1) as pool:
        listener.settimeout(60)
        after_test.callback(pool.submit(serve).result)
        yield {id: MemberInfo(id, (f"https://127.0.0.1:{listener.getsockname()[1]}",)) for id in (1, 2)}


@pytest.mark.parametrize("own_flags", [[], ["--tls-max-version=TLS1.2"]], ids=["after", "during"])
def test_import_is_refused_if_the_other_member_rejects_the_connection_during_or_after_the_handshake(own_flags, ca):
    shared = *flags(ca.server(), ca), PATIENT
    context = ServerContexts(configured(*shared, "--tls-min-version=TLS1.3").peer_tls, NO_LOG).current()
    with (
        other_member(lambda connection: context.wrap_socket(connection, server_side=True).close()) as members,
        pytest.raises(ConfigError, match="rejects this member's TLS connection"),
    ):
        check_can_start(configured(*shared, *own_flags), 1, members)


def test_import_proceeds_if_the_proxy_of_a_stopped_member_closes_the_connection(ca):
    with other_member(lambda connection: None) as members:
        check_can_start(configured(*flags(ca.server(), ca), PATIENT), 1, members)
