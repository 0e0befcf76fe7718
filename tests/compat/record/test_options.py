"""Invalid options fail with one line before anything is created, and a client never gains an identity."""

from __future__ import annotations

import os
import socket
import ssl
from pathlib import Path

import pytest
from pyetcd.compat.cli import main
from pyetcd.compat.record.console_output import Warnings
from pyetcd.compat.record.tls import Certificates
from pyetcd.compat.record.traffic_tap import FROM_CLIENT, Tap

from pyetcd.launch.certificates import Authority, CertKeyPair
from pyetcd.remote_cluster.connection_settings import AccessSettings
from pyetcd.transport.tls.certificate_files import TLSError
from pyetcd.transport.tls.settings import TLSInfo

ROUTE = "--route 127.0.0.1:1=127.0.0.1:2"


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--route 127.0.0.1:1", "expected LISTEN=MEMBER"),
        ("--route 127.0.0.1:1=127.0.0.1:2,127.0.0.1:3", "with one member"),
        ("--route 127.0.0.1=127.0.0.1:2", "LISTEN must be HOST:PORT"),
        ("--route 127.0.0.1:99999=127.0.0.1:2", "LISTEN must be HOST:PORT"),
        ("--route unix://file=127.0.0.1:2", "LISTEN must be HOST:PORT"),
        ("--route 127.0.0.1:1=member", "invalid endpoint member"),
        ("--route 127.0.0.1:1=http://127.0.0.1:1", "the same address"),
        ("--route 127.0.0.1:1=https://root:SECRET@127.0.0.1:2", "--cert-file and --key-file are required"),
        (f"{ROUTE} --cert-file file", "must be used together"),
        (f"{ROUTE} --cert-file file --key-file file", "failed to find any PEM data"),
        (f"{ROUTE} --client-identity a,b", "require --trusted-ca-file"),
        (f"{ROUTE} --encryption-key-file file", "invalid encryption key file"),
        (f"{ROUTE} --encryption-key-file missing", "missing: No such file"),
        ("--route 127.0.0.1:{used}=127.0.0.1:2", "address already in use"),
    ],
)
def test_invalid_option_prints_a_one_line_error_and_creates_no_files(
    options: str, message: str, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("file").write_text("text")
    with socket.create_server(("127.0.0.1", 0)) as used:
        assert main(["record", "new", *options.format(used=used.getsockname()[1]).split()]) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert message in line and "SECRET" not in line and os.listdir() == ["file"]


@pytest.mark.parametrize(
    "option", ["--duration=0", "--duration=soon", "--duration=-1s", "--max-size=0", "--max-size=x"]
)
def test_record_command_reports_an_invalid_limit_option_as_a_usage_error(
    option: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit, match="2"):
        main(["record", "new", *ROUTE.split(), option])
    assert ": expected " in capsys.readouterr().err


def test_proxy_rejects_a_tls_client_for_which_it_has_no_matching_certificate(
    tmp_path: Path,
) -> None:
    """A certificate matches if it has the same common name and issuer."""
    authority, other = Authority(tmp_path), Authority(tmp_path / "other", "other authority")
    server, root, alice = authority.server(), authority.issue("root", "root"), authority.issue("alice", "alice")
    revoked = authority.issue("revoked", "alice")
    listener = TLSInfo(*server, trusted_ca_file=authority.file, crl_file=authority.revoke(revoked.serial))
    certificates = Certificates(
        listener, [",".join(alice)], AccessSettings(certificate=root.cert, key=root.key), Warnings()
    )

    def forwarded_with(client: CertKeyPair) -> str:
        der = ssl.PEM_cert_to_DER_cert(Path(client.cert).read_text())
        return certificates.identity_for(der, member_uses_tls=True).cert_file

    assert forwarded_with(authority.issue("alice2", "alice")) == alice.cert
    assert forwarded_with(root) == root.cert
    assert certificates.identity_for(None, member_uses_tls=True).cert_file == ""
    for client in (authority.issue("bob", "bob"), authority.issue("nameless"), other.issue("root", "root"), revoked):
        with pytest.raises(TLSError, match=r"--client-identity|revoked"):
            forwarded_with(client)
    chain = [ssl.PEM_cert_to_DER_cert(Path(each.cert).read_text()) for each in (alice, revoked)]
    with pytest.raises(TLSError, match="revoked"):
        certificates.identity_for(chain[0], member_uses_tls=True, chain=chain)


def test_proxy_rejects_a_client_that_lacks_a_name_or_the_ca_of_the_substitute_certificate(tmp_path: Path) -> None:
    authority, namesake = Authority(tmp_path), Authority(tmp_path / "namesake")
    names = {"dns": ["api.test"], "ips": ["127.0.0.1"]}
    listener = TLSInfo(*authority.server(), trusted_ca_file=authority.file)
    certificates = Certificates(listener, [",".join(authority.issue("own", **names))], AccessSettings(), Warnings())

    def connect(client: CertKeyPair):
        return certificates.identity_for(ssl.PEM_cert_to_DER_cert(Path(client.cert).read_text()), member_uses_tls=True)

    assert connect(authority.issue("same", **names)).cert_file
    for issuer, changed in ((authority, {"dns": ["web.test"]}), (authority, {"ips": []}), (namesake, {})):
        with pytest.raises(TLSError, match="--client-identity"):
            connect(issuer.issue("client", **names | changed))


def test_recording_ends_early_instead_of_blocking_traffic_when_the_decoder_is_too_slow(
    capsys: pytest.CaptureFixture[str],
) -> None:
    reading, writing = os.pipe()
    with open(reading, "rb") as decoder, open(writing, "wb") as pipe:
        tap = Tap(pipe, max_backlog=1 << 20)
        for _ in range(1000):
            tap.copy(FROM_CLIENT, 1, 0.0, bytes(100_000))
        received = decoder.read()
        tap.discard()
    assert len(received) < 3 << 20 and received.endswith(b'["the decoder was too slow for the traffic", false]')
    assert capsys.readouterr().err.count("stopped early") == 1
