"""Reads and validates certificate and key files, with the error messages of Go's crypto/tls and os packages."""

from __future__ import annotations

import base64
import re
import ssl
import warnings
from collections.abc import Iterator
from functools import lru_cache

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization

from pyetcd.errors import reason
from pyetcd.transport.tls.certificate_fields import MALFORMED, read_fields, sequence

_BLOCK = re.compile(rb"-----BEGIN ([^\n-]+)-----[ \t\r]*\n(.*?)-----END \1-----", re.DOTALL)
_WIDTH = 64
_KEY_LABELS = {b"\x02\x30": b"PRIVATE KEY", b"\x02\x02": b"RSA PRIVATE KEY", b"\x02\x04": b"EC PRIVATE KEY"}
"""The PEM labels of PKCS #8, PKCS #1 and SEC 1 keys, by the DER tags of the key's first two fields."""
_ENCODING, _FORMAT = serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo


class TLSError(Exception):
    """An error in certificates, keys or TLS settings. Its text matches what etcd logs for the same problem."""


class FileMissing(TLSError):
    """The error for a TLS file, such as a certificate or a key, that does not exist."""


def read_file(path: str) -> bytes:
    """Return the contents of a file. Raises TLSError with Go's error message."""
    try:
        with open(path, "rb") as file:
            return file.read()
    except FileNotFoundError:
        raise FileMissing(f"open {path}: no such file or directory") from None
    except OSError as error:
        step = "read" if isinstance(error, IsADirectoryError) else "open"
        raise TLSError(f"{step} {path}: {reason(error)}") from None


def blocks(pem: bytes) -> Iterator[tuple[str, bytes]]:
    """Yield ``(type, text)`` for each PEM block, with the text reformatted as OpenSSL requires.

    Blank lines and header lines inside a block are removed, because Go accepts such lines but OpenSSL does not.
    A private key gets the label of its actual format, because Go ignores that label.
    """
    for kind, body in _BLOCK.findall(pem):
        data = b"".join(b"".join(line for line in body.split(b"\n") if b":" not in line).split())
        lines = [data[at : at + _WIDTH] for at in range(0, len(data), _WIDTH)]
        label = (kind.endswith(b"PRIVATE KEY") and _key_label(data)) or kind
        yield kind.decode("latin-1"), b"\n".join((b"-----BEGIN %b-----" % label, *lines, b"-----END %b-----\n" % label))


def _key_label(encoded: bytes) -> bytes | None:
    try:
        return _KEY_LABELS.get(bytes(field.tag for field in sequence(base64.b64decode(encoded))[:2]))
    except ValueError:
        return None


def _listed(types: list[str]) -> str:
    return f"[{' '.join(types)}]"


def certificates(pem: bytes) -> list[bytes]:
    """Return the chain of a certificate file in DER, leaf first.

    Raises TLSError if the PEM data has no certificate, or has a malformed certificate.
    """
    found, skipped = [], []
    for kind, text in blocks(pem):
        if kind == "CERTIFICATE":
            found.append(text)
        else:
            skipped.append(kind)
    if not found:
        raise TLSError(_no_certificate(skipped))
    return [_certificate(text) for text in found]


def _no_certificate(skipped: list[str]) -> str:
    if not skipped:
        return "tls: failed to find any PEM data in certificate input"
    if len(skipped) == 1 and skipped[0].endswith("PRIVATE KEY"):
        return (
            "tls: failed to find certificate PEM data in certificate input, but did find a private key; "
            "PEM inputs may have been switched"
        )
    return (
        'tls: failed to find "CERTIFICATE" PEM block in certificate input after skipping PEM blocks of the following '
        f"types: {_listed(skipped)}"
    )


def _certificate(text: bytes) -> bytes:
    try:
        read_fields(der := ssl.PEM_cert_to_DER_cert(text.decode()))
    except ValueError:
        raise TLSError(MALFORMED) from None
    return der


def has_issued(authority: bytes, certificate: bytes) -> bool:
    """Return whether ``authority`` is known to have signed ``certificate``. This validates neither certificate."""
    try:
        if read_fields(authority).serial.content == b"\0":  # Replace the deprecated serial number, which is irrelevant.
            authority = authority.replace(b"\2\1\0\x30", b"\2\1\1\x30", 1)
        with warnings.catch_warnings(action="ignore"):
            issuer, issued = map(x509.load_der_x509_certificate, (authority, certificate))
        issued.verify_directly_issued_by(issuer)
    except (ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm, x509.InvalidVersion):
        return False
    return True


def _key_block(pem: bytes) -> bytes:
    skipped = []
    for kind, text in blocks(pem):
        if kind == "PRIVATE KEY" or kind.endswith(" PRIVATE KEY"):
            return text
        skipped.append(kind)
    if not skipped:
        raise TLSError("tls: failed to find any PEM data in key input")
    if skipped == ["CERTIFICATE"]:
        raise TLSError("tls: found a certificate rather than a key in the PEM for the private key")
    raise TLSError(
        'tls: failed to find PEM block with type ending in "PRIVATE KEY" in key input after skipping PEM blocks of the '
        f"following types: {_listed(skipped)}"
    )


@lru_cache(maxsize=4)  # Validating an RSA key takes about 60 ms, and the startup checks load each pair several times.
def check_pair(cert_pem: bytes, key_pem: bytes) -> None:
    """Raise TLSError unless the certificate and the key can be parsed and match each other."""
    leaf = certificates(cert_pem)[0]
    block = _key_block(key_pem)
    try:
        key = serialization.load_pem_private_key(block, None)
    except (ValueError, TypeError, UnsupportedAlgorithm):
        raise TLSError("tls: failed to parse private key") from None
    try:
        private, certified = key.public_key(), serialization.load_der_public_key(read_fields(leaf).public_key)
    except (ValueError, UnsupportedAlgorithm):
        raise TLSError(MALFORMED) from None
    if type(private) is not type(certified):
        raise TLSError("tls: private key type does not match public key type")
    if private.public_bytes(_ENCODING, _FORMAT) != certified.public_bytes(_ENCODING, _FORMAT):
        raise TLSError("tls: private key does not match public key")


def read_pair(cert_file: str, key_file: str) -> tuple[bytes, bytes]:
    """Read a certificate file and a key file, and check that they match.

    Raises TLSError if a file cannot be read or parsed, or if the key does not belong to the certificate.
    """
    pair = read_file(cert_file), read_file(key_file)
    check_pair(*pair)
    return pair


def read_ca_certs(path: str) -> bytes:
    """Return all certificates in a file as concatenated DER. The result is empty if there are none."""
    return b"".join(
        _certificate(text.replace(kind.encode("latin-1"), b"CERTIFICATE")) for kind, text in blocks(read_file(path))
    )
