"""Recognize the certificate keys that etcd accepts, but that grpcio's TLS library cannot use in a handshake."""

from __future__ import annotations

from pyetcd.transport.tls.certificate_fields import read_fields, sequence

_NAMES = {bytes.fromhex("06052b81040023"): "P-521", bytes.fromhex("06032b6570"): "Ed25519"}
"""The key types by the encoded object identifier that ends the key's algorithm."""
_REMEDY = "Use a certificate with an RSA, P-256 or P-384 key"
_AUTO_TLS = " (--auto-tls creates a P-521 key)"


def describe_unsupported_key(certificate: bytes, owner: str) -> str:
    """Return why grpcio cannot use a certificate in DER form, or "". ``owner`` is "server" or "client"."""
    try:
        name = _NAMES.get(sequence(sequence(read_fields(certificate).public_key)[0].encoded)[-1].encoded)
    except (ValueError, IndexError):
        return ""
    if name is None:
        return ""
    origin = _AUTO_TLS * ((owner, name) == ("server", "P-521"))
    return f"the {owner}'s TLS certificate has the key type {name}, which grpcio cannot use{origin}. {_REMEDY}"


def unsupported_key_hint(error_text: str) -> str:
    """Return sentences to append to a connection error of grpcio that such a key can cause, or ""."""
    if "NO_COMMON_SIGNATURE_ALGORITHMS" in error_text:
        return f". The client's certificate probably has a P-521 or Ed25519 key, which grpcio cannot use. {_REMEDY}"
    if "ALERT_HANDSHAKE_FAILURE" in error_text:
        cause = f"The server's certificate may have a P-521 or Ed25519 key, which grpcio cannot use{_AUTO_TLS}"
        return f". {cause}. {_REMEDY}"
    return ""
