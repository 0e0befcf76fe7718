"""pyetcd reads the same reformatted PEM certificates and keys that Go can read."""

from __future__ import annotations

import os
import re
import ssl
from collections.abc import Callable
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, load_pem_private_key

from pyetcd.base.log_interface import NO_LOG
from pyetcd.launch.certificates import Authority, CertKeyPair
from pyetcd.state.auth.jwt_keys import create_signer
from pyetcd.transport.tls.client_contexts import ClientContexts
from pyetcd.transport.tls.contexts import ServerContexts
from pyetcd.transport.tls.settings import TLSInfo


def on_one_line(pem: str) -> str:
    begin, *lines, end = pem.splitlines()
    return f"{begin}\n{''.join(lines)}\n{end}"


def with_header(pem: str) -> str:
    return pem.replace("-----\n", "-----\nFrom: a mail\n\n", 1)


WAYS: dict[str, Callable[[str], str]] = {
    "blank-lines": lambda pem: pem.replace("\n", "\n\n"),
    "windows": lambda pem: pem.replace("\n", "\r\n"),
    "blank-before-the-end": lambda pem: pem.replace("\n-----END", "\n\n-----END"),
    "blanks-behind": lambda pem: pem.replace("\n", " \t\n"),
    "one-line": on_one_line,
    "header": with_header,
    "words-around": lambda pem: f"Bag Attributes\n  name: x\n{pem}and more words",
}


@pytest.fixture(params=WAYS)
def pair(request: pytest.FixtureRequest, tmp_path: Path) -> CertKeyPair:
    """Return a self-signed certificate and its key."""
    authority = Authority(tmp_path)
    pair = CertKeyPair(authority.file, authority.file.replace(".crt", ".key"))
    for path in map(Path, pair):
        path.write_bytes(WAYS[request.param](path.read_text()).encode())
    return pair


def shake_hands(server: ssl.SSLContext, client: ssl.SSLContext) -> tuple[bytes | None, bytes | None]:
    """Run a handshake, and return the certificate that each side received."""
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    sides = [server.wrap_bio(up, down, server_side=True), client.wrap_bio(down, up)]
    for side in [*reversed(sides)] * 3:
        try:
            side.do_handshake()
        except ssl.SSLWantReadError:
            continue
    return sides[0].getpeercert(binary_form=True), sides[1].getpeercert(binary_form=True)


@pytest.mark.parametrize("in_memory", [True, False])
def test_handshake_succeeds_with_reformatted_pem_files(
    pair: CertKeyPair, in_memory: bool, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    if not in_memory:
        monkeypatch.delattr(os, "memfd_create", raising=False)  # as on macOS
    info = TLSInfo(pair.cert, pair.key, pair.cert, pair.key, trusted_ca_file=pair.cert, client_cert_auth=True)
    client = ClientContexts(info).current()
    client.check_hostname = False
    seen = shake_hands(ServerContexts(info, NO_LOG).current(), client)
    assert seen[0] == seen[1] is not None


def test_jwt_keys_are_read_from_reformatted_pem_files(pair: CertKeyPair) -> None:
    certificate, key = (Path(path).read_bytes() for path in pair)
    known = create_signer("ES256", certificate, key)
    assert known.verify(b"claims", known.sign(b"claims"))


@pytest.mark.parametrize("algorithm", ["EC", "RSA"])
@pytest.mark.parametrize("form", [PrivateFormat.PKCS8, PrivateFormat.TraditionalOpenSSL], ids=["pkcs8", "traditional"])
def test_private_key_is_accepted_under_any_label(
    algorithm: str, form: PrivateFormat, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    if algorithm == "RSA":
        monkeypatch.setattr(ec, "generate_private_key", lambda _: rsa.generate_private_key(65537, 1024))
    pair = Authority(tmp_path).server()
    pem = load_pem_private_key(Path(pair.key).read_bytes(), None).private_bytes(Encoding.PEM, form, NoEncryption())
    for label in (b"", b"EC ", b"RSA ", b"ECDSA "):
        Path(pair.key).write_bytes(re.sub(rb"(BEGIN|END) .*PRIVATE", rb"\1 %bPRIVATE" % label, pem))
        info = TLSInfo(pair.cert, pair.key)
        assert shake_hands(ServerContexts(info, NO_LOG).current(), ClientContexts(info, verify=False).current())[1]
