"""OpenSSL contexts for a listener. A context is rebuilt when the certificate or the key changes on disk.

A client with a certificate cannot resume a session, so every connection is checked against the current certificates,
CAs and revocation lists.
"""

from __future__ import annotations

import os
import ssl
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from tempfile import NamedTemporaryFile

from pyetcd.base.log_interface import LineLog
from pyetcd.transport.tls.certificate_fields import MALFORMED
from pyetcd.transport.tls.certificate_files import (
    FileMissing,
    TLSError,
    blocks,
    check_pair,
    read_ca_certs,
    read_file,
    read_pair,
)
from pyetcd.transport.tls.cipher_suites import DEFAULT_SUITES, openssl_names
from pyetcd.transport.tls.settings import TLSInfo

_VERSIONS = {
    "": ssl.TLSVersion.MAXIMUM_SUPPORTED,
    "TLS1.2": ssl.TLSVersion.TLSv1_2,
    "TLS1.3": ssl.TLSVersion.TLSv1_3,
}
_SECURITY_LEVEL = "@SECLEVEL=1"
"""Accepts the same RSA keys as Go, which are those of at least 1024 bits."""


class ServerContexts:
    """Provides the TLS context for the handshakes of one listener, and rebuilds it when the certificate changes."""

    def __init__(self, info: TLSInfo, log: LineLog) -> None:
        """Read the certificate, key and CA files. Raises TLSError if the files or the settings are unusable."""
        self.info = info
        self._log = log
        check_settings(info)
        self._pair = read_pair(info.cert_file, info.key_file)
        check_client_pair(info)
        self._ca_certs = read_ca_certs(info.trusted_ca_file) if info.trusted_ca_file else None
        self._context = self._new_context()

    def current(self, *, without_sessions: bool = False) -> ssl.SSLContext:
        """Return the context for a new handshake.

        Python cannot turn off the session cache of TLS 1.2, so ``without_sessions`` returns a new context.

        If the certificate file or the key file has become unusable, the error is logged and TLSError is raised.
        """
        info = self.info
        try:
            pair = read_file(info.cert_file), read_file(info.key_file)
            if pair != self._pair:
                check_pair(*pair)
                self._context, self._pair = self._new_context(), pair
            return self._new_context() if without_sessions else self._context
        except TLSError as problem:
            missing = isinstance(problem, FileMissing)
            message = "failed to find peer cert files" if missing else "failed to create peer certificate"
            self._log.warn(message, cert_file=info.cert_file, key_file=info.key_file, error=str(problem))
            raise

    def _new_context(self) -> ssl.SSLContext:
        info = self.info
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        choose_suites(context, info)  # This also sets the security level, which decides which keys can be loaded.
        load_pair(context, info.cert_file, info.key_file)
        context.set_alpn_protocols(["h2"])
        context.options |= ssl.OP_NO_TICKET | ssl.OP_NO_RENEGOTIATION | ssl.OP_NO_COMPRESSION
        # As in Go, prefer the cipher that is fastest for the client.
        context.options &= ~ssl.OP_CIPHER_SERVER_PREFERENCE
        context.num_tickets = 0
        if info.demands_certificate:
            context.hostname_checks_common_name = False  # As in Go, a CA's name constraints ignore the common name.
            require_trusted_cert(context, self._ca_certs, ssl.Purpose.CLIENT_AUTH)
        return context


def require_trusted_cert(context: ssl.SSLContext, ca_certs: bytes | None, purpose: ssl.Purpose) -> None:
    """Configure ``context`` to require a certificate that is signed by a trusted CA.

    ``ca_certs`` must be in DER format. Pass None to trust the system's CAs.
    """
    context.verify_mode = ssl.CERT_REQUIRED
    # Go trusts every certificate in the file, even if it is not a root.
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    if ca_certs is None:
        context.load_default_certs(purpose)
    elif ca_certs:
        try:
            context.load_verify_locations(cadata=ca_certs)
        except ssl.SSLError:
            raise TLSError(MALFORMED) from None


def _no_password() -> str:
    raise TLSError("tls: failed to parse private key")


def load_pair(context: ssl.SSLContext, cert_file: str, key_file: str) -> None:
    """Load this member's certificate and private key into ``context``.

    Raises TLSError if a file is unreadable or invalid, the key is encrypted, or the key does not belong to the
    certificate.
    """
    refuse: Callable[[], str] = _no_password
    try:
        with _normalized_file(cert_file) as cert, _normalized_file(key_file) as key:
            context.load_cert_chain(cert, key, refuse)
    except (ssl.SSLError, OSError) as error:
        raise TLSError(f"tls: {str(error).lower()}") from None


@contextmanager
def _normalized_file(path: str) -> Iterator[str]:
    """A context manager that provides the PEM file ``path`` in the strict format that OpenSSL requires.

    If the file already has that format, yield ``path``. Otherwise, yield the path of a temporary, reformatted copy. The
    copy is kept in memory if the operating system supports in-memory files.
    """
    content = read_file(path)
    normalized = b"".join(text for _, text in blocks(content))
    if normalized == content:
        yield path
        return
    with open(os.memfd_create("pem"), "wb") if hasattr(os, "memfd_create") else NamedTemporaryFile() as file:
        file.write(normalized)
        file.flush()
        yield f"/proc/self/fd/{file.name}" if isinstance(file.name, int) else file.name


def choose_suites(context: ssl.SSLContext, info: TLSInfo) -> None:
    """Set the protocol versions and cipher suites from the flags.

    Raises TLSError if the maximum version is TLS 1.2 and none of the configured cipher suites is available for TLS 1.2.
    """
    context.minimum_version = _VERSIONS[info.min_version or "TLS1.2"]
    context.maximum_version = _VERSIONS[info.max_version]
    names = openssl_names(info.cipher_suites) if info.cipher_suites else list(DEFAULT_SUITES)
    context.set_ciphers(f"{':'.join(names or DEFAULT_SUITES)}:{_SECURITY_LEVEL}")
    if names:
        return
    if info.max_version != "TLS1.2":
        context.minimum_version = ssl.TLSVersion.TLSv1_3
    else:
        raise TLSError(
            f"tls: none of the suites in --cipher-suites ({', '.join(info.cipher_suites)}) is available for TLS 1.2. "
            "Add another cipher suite, or remove --tls-max-version to allow TLS 1.3"
        )


def check_settings(info: TLSInfo) -> None:
    """Raise TLSError unless both a certificate file and a key file are configured. The files are not read."""
    if not info.key_file or not info.cert_file:
        raise TLSError(f"KeyFile and CertFile must both be present[key: {info.key_file}, cert: {info.cert_file}]")


def check_client_pair(info: TLSInfo) -> None:
    """Validate the certificate and the key that this member presents as a TLS client.

    Raises TLSError if only one of the two files is specified, or if the files are unreadable or do not match. Also
    raises TLSError if ``info`` sets both ``allowed_cns`` and ``allowed_hostnames``, which are mutually exclusive.
    """
    if bool(info.client_key_file) != bool(info.client_cert_file):
        raise TLSError(
            f"ClientKeyFile and ClientCertFile must both be present or both absent: key: {info.client_key_file}, "
            f"cert: {info.client_cert_file}]"
        )
    if info.client_cert_file:
        read_pair(info.client_cert_file, info.client_key_file)
    if info.allowed_cns and info.allowed_hostnames:
        cns, hostnames = (_quoted(names) for names in (info.allowed_cns, info.allowed_hostnames))
        raise TLSError(f"AllowedCNs and AllowedHostnames are mutually exclusive (cns=[{cns}], hostnames=[{hostnames}])")


def _quoted(names: tuple[str, ...]) -> str:
    return " ".join(f'"{name}"' for name in names)
