"""TLS files with common variations and mistakes either work or give a clear error, and never abort the process."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyetcd.grpc_client.channel import open_channel
from pyetcd.grpc_client.credentials import BadCertificate, channel_credentials
from pyetcd.grpc_client.endpoints import parse_endpoints
from pyetcd.launch.certificates import Authority
from pyetcd.testing import Etcd

GET = b"\x0a\x01a"


@pytest.fixture(scope="module")
def etcd():
    """Yield a server that requires client certificates."""
    with Etcd(tls=True, flags=["--client-cert-auth"]) as server:
        yield server


@pytest.fixture
def files(etcd, tmp_path):
    """Return copies of the client's TLS files, which the test may modify."""
    copies = [tmp_path / name for name in ("ca.pem", "client.pem", "client.key")]
    for copy, file in zip(copies, etcd.tls_files, strict=True):
        copy.write_bytes(Path(file).read_bytes())
    return copies


def answer(etcd, files):
    with open_channel(parse_endpoints(etcd.url)[0], channel_credentials(*files)) as channel:
        return channel.unary_unary("/etcdserverpb.KV/Range")(GET, timeout=60, wait_for_ready=True)


def blank_lines(pem: bytes) -> bytes:
    return pem.replace(b"\n", b"\r\r\n")


def byte_order_mark(pem: bytes) -> bytes:
    return b"\xef\xbb\xbf" + pem


def text_before(pem: bytes) -> bytes:
    return b"subject=CN = root\n\n" + pem


@pytest.mark.parametrize("saved", [bytes, blank_lines, byte_order_mark, text_before])
def test_pem_files_with_blank_lines_bom_or_leading_text_work(etcd, files, saved):
    for file in files:
        file.write_bytes(saved(file.read_bytes()))
    assert answer(etcd, files)


def test_client_certificate_and_private_key_must_be_given_together(files):
    ca, certificate, key = files
    with pytest.raises(BadCertificate, match=r"client\.pem: a client certificate needs its key"):
        channel_credentials(ca, certificate)
    with pytest.raises(
        BadCertificate, match=r"client\.key: this private key was specified without a client certificate"
    ):
        channel_credentials(ca, key=key)


@pytest.mark.parametrize(
    "index, content, cause",
    [
        (0, b"", r"ca\.pem: .*failed to find any PEM data"),
        (0, b"no certificate", r"ca\.pem: .*failed to find any PEM data"),
        (1, b"", r"client\.pem and .*client\.key: .*failed to find any PEM data"),
        (2, b"", r"client\.pem and .*client\.key: .*failed to find any PEM data"),
        (2, b"-----BEGIN ENCRYPTED PRIVATE KEY-----", r"client\.key is protected by a password"),
    ],
)
def test_invalid_pem_file_is_named_in_error(files, index, content, cause):
    files[index].write_bytes(content)
    with pytest.raises(BadCertificate, match=cause):
        channel_credentials(*files)


def test_key_that_does_not_match_certificate_is_rejected(files, tmp_path):
    other = Authority(tmp_path / "other").issue("other")
    with pytest.raises(BadCertificate, match="private key does not match public key"):
        channel_credentials(files[0], files[1], other.key)


def test_missing_tls_file_is_named_in_error(tmp_path):
    with pytest.raises(FileNotFoundError, match=r"nowhere\.pem"):
        channel_credentials(tmp_path / "nowhere.pem")
