"""Name the likely cause of a TLS failure from grpcio's error text, without opening another connection."""

from __future__ import annotations

from datetime import UTC, datetime
from pathlib import Path

from pyetcd.transport.tls.certificate_fields import elements, sequence
from pyetcd.transport.tls.certificate_files import TLSError, certificates

from .credentials import File
from .unsupported_keys import unsupported_key_hint

SERVER_CAUSES = {
    "certificate has expired": "The server's certificate has expired. Renew it, or check this machine's clock",
    "certificate is not yet valid": "The server's certificate is not valid yet. Check this machine's clock",
    "CERTIFICATE_VERIFY_FAILED": "The server's certificate is not trusted. Specify the certificate of its CA",
    "Hostname Verification": (
        "The server's certificate is for another name. Connect to a name in the certificate, or specify that name as "
        "the TLS server name"
    ),
    "WRONG_VERSION_NUMBER": "The server does not use TLS. Use an http:// URL without TLS settings",
    "Handshake read failed": "The server ended the TLS handshake. Check that it is running and uses TLS on this port",
}
REJECTIONS = ("Unwrap failed", "ALERT_CERTIFICATE", "ALERT_BAD_CERTIFICATE", "ALERT_UNKNOWN_CA")
"""With TLS 1.3, a server rejects a certificate after the handshake, and grpcio reports only "Unwrap failed"."""
CLOSED = ("Socket closed", "Connection reset", "Broken pipe")
REJECTED = (
    "The server probably rejected the client certificate. Check that the certificate is specified, has not expired or "
    "been revoked, and is from a CA that the server trusts"
)
MISSING = "The server probably requires a client certificate. Specify a certificate and its key"


def tls_failure_hint(text: str) -> str:
    """Return sentences to append to a connection error of grpcio, or "" if the error does not point to TLS."""
    if cause := next((cause for sign, cause in SERVER_CAUSES.items() if sign in text), ""):
        return f". {cause}"
    return f". {REJECTED}" if any(sign in text for sign in REJECTIONS) else unsupported_key_hint(text)


def connection_hint(text: str, is_secure: bool, certificate: File) -> str:
    """Like ``tls_failure_hint``, but more precise, because the settings of the connection are known."""
    hint, is_closed = tls_failure_hint(text), any(sign in text for sign in CLOSED)
    if not is_secure:
        return ". If the server requires TLS, use an https:// URL" * is_closed
    if "ALERT_HANDSHAKE_FAILURE" in text and not certificate:  # TLS 1.2 has no alert for a missing certificate.
        return f". {MISSING}{hint}"
    if hint == f". {REJECTED}":
        return f". {_validity_problem(certificate) or REJECTED}" if certificate else f". {MISSING}"
    if is_closed and not hint:  # A reset can overtake the server's alert.
        problem = _validity_problem(certificate) if certificate else ""
        return f". {problem or 'If the server is running, check that it accepts the client certificate'}"
    return hint


def _validity_problem(certificate: str | Path) -> str:
    try:
        signed = sequence(sequence(certificates(Path(certificate).read_bytes())[0])[0].encoded)
        _, _, validity, *_ = (each for each in signed if each.tag == 0x30)  # It follows the algorithm and the issuer.
        start, end = (_parse_time(each.content.decode()) for each in elements(validity.content))
    except (OSError, ValueError, TLSError):
        return ""
    now = datetime.now(UTC)
    if now > end:  # strftime would also import a module.
        return f"The client certificate {certificate} expired on {end.date()} at {end.time()} UTC. Renew it"
    if now < start:
        return (
            f"The client certificate {certificate} is not valid before {start.date()} {start.time()} UTC. Check "
            "this machine's clock"
        )
    return ""


def _parse_time(text: str) -> datetime:
    """Parse a time of RFC 5280, in which a year from 1950 to 2049 has only two digits."""
    century = "" if len(text) > len("YYMMDDHHMMSSZ") else "19" if text >= "50" else "20"
    text = century + text
    return datetime.fromisoformat(f"{text[:8]}T{text[8:]}")  # strptime imports a module, which fails at exit.
