"""Translates OpenSSL handshake errors to the messages of Go's crypto/tls, which etcd logs."""

from __future__ import annotations

import ssl

_NOT_TLS = "tls: first record does not look like a TLS handshake"
_VERIFY = "tls: failed to verify certificate: x509: "

_UNVERIFIED = {
    9: "certificate has expired or is not yet valid",
    10: "certificate has expired or is not yet valid",
    26: "certificate specifies an incompatible key usage",
    24: "invalid signature: parent certificate cannot sign this kind of certificate",
    25: "too many intermediates for path length constraint",
    47: "a root or intermediate certificate is not authorized to sign for this name",
}
"""Go's messages by OpenSSL X509_V_ERR code. Any other code means that no chain to a trusted CA was found."""

_REASONS = {
    "PEER_DID_NOT_RETURN_A_CERTIFICATE": "tls: client didn't provide a certificate",
    "HTTP_REQUEST": _NOT_TLS,
    "HTTPS_PROXY_REQUEST": _NOT_TLS,
    "WRONG_VERSION_NUMBER": _NOT_TLS,
    "NO_SHARED_CIPHER": "tls: no cipher suite supported by both client and server",
    "NO_SUITABLE_SIGNATURE_ALGORITHM": "tls: peer doesn't support any of the certificate's signature algorithms",
    "NO_SHARED_SIGNATURE_ALGORITHMS": "tls: peer doesn't support any of the certificate's signature algorithms",
    "NO_SUITABLE_KEY_SHARE": "tls: no key exchanges supported by both client and server",
    "NO_SHARED_GROUP": "tls: no key exchanges supported by both client and server",
    "DECRYPTION_FAILED_OR_BAD_RECORD_MAC": "local error: tls: bad record MAC",
    "BAD_SIGNATURE": "tls: invalid signature by the client certificate",
    "UNEXPECTED_MESSAGE": "local error: tls: unexpected message",
    "EXCESSIVE_MESSAGE_SIZE": "local error: tls: record overflow",
    "INAPPROPRIATE_FALLBACK": "tls: client using inappropriate protocol fallback",
}

NOT_TLS = _NOT_TLS
EOF = "EOF"


def handshake_error(error: ssl.SSLError) -> str:
    """Return the message that etcd would log for the handshake failure that OpenSSL reported as ``error``."""
    if isinstance(error, (ssl.SSLEOFError, ssl.SSLZeroReturnError)):
        return EOF
    if isinstance(error, ssl.SSLCertVerificationError):
        return _VERIFY + _UNVERIFIED.get(error.verify_code, "certificate signed by unknown authority")
    alert = _alert(error)
    if alert is not None:
        return f"remote error: tls: {alert}"
    return _REASONS.get(error.reason or "", f"tls: {(error.reason or str(error)).lower().replace('_', ' ')}")


def _alert(error: ssl.SSLError) -> str | None:
    reason = error.reason or ""
    if "_ALERT_" not in reason:
        return None
    name = reason.split("_ALERT_", 1)[1].lower().replace("_", " ")
    return _OPENSSL_ALERTS.get(name, name)


_OPENSSL_ALERTS = {
    "unknown ca": "unknown certificate authority",
    "certificate unknown": "unknown certificate",
    "certificate revoked": "revoked certificate",
    "certificate expired": "expired certificate",
    "bad record mac": "bad record MAC",
    "decode error": "error decoding message",
    "decrypt error": "error decrypting message",
    "protocol version": "protocol version not supported",
    "insufficient security": "insufficient security level",
    "no certificate": "no certificate",
    "user cancelled": "user canceled",
}


def unsupported_versions(versions: tuple[int, ...]) -> str:
    return f"tls: client offered only unsupported versions: [{' '.join(f'{version:x}' for version in versions)}]"


def unsupported_protocols(protocols: tuple[str, ...]) -> str:
    quoted = " ".join(f'"{protocol}"' for protocol in protocols)
    return f"tls: client requested unsupported application protocols ([{quoted}])"
