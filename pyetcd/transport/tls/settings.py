"""The TLS flags for either client connections or peer connections (etcd's TLSInfo)."""

from __future__ import annotations

from typing import NamedTuple


class TLSInfo(NamedTuple):
    """The values of the TLS flags for either client connections or peer connections.

    Paths are stored as specified. A list is empty if its flag is not set.
    """

    cert_file: str = ""
    key_file: str = ""
    client_cert_file: str = ""
    client_key_file: str = ""
    trusted_ca_file: str = ""
    client_cert_auth: bool = False
    crl_file: str = ""
    allowed_cns: tuple[str, ...] = ()
    allowed_hostnames: tuple[str, ...] = ()
    skip_client_san_verification: bool = False
    cipher_suites: tuple[str, ...] = ()
    """Names from Go's crypto/tls. An empty tuple selects the default secure suites."""
    min_version: str = ""
    max_version: str = ""
    """``TLS1.2``, ``TLS1.3`` or empty.

    The default minimum is TLS 1.2, and the default maximum is the newest version.
    """
    self_signed: bool = False
    """True if automatic TLS is in effect. The listener then generates the certificate, and peers are not verified."""

    @property
    def empty(self) -> bool:
        """True if neither a certificate nor a key is configured, so that TLS cannot be served."""
        return not self.cert_file and not self.key_file

    @property
    def demands_certificate(self) -> bool:
        """True if every client must present a certificate."""
        return bool(self.trusted_ca_file) or self.client_cert_auth

    def __str__(self) -> str:
        """Format these TLS settings for the ``tls-info`` field of a log message."""
        return (
            f"cert = {self.cert_file}, key = {self.key_file}, client-cert={self.client_cert_file}, "
            f"client-key={self.client_key_file}, trusted-ca = {self.trusted_ca_file}, "
            f"client-cert-auth = {'true' if self.client_cert_auth else 'false'}, crl-file = {self.crl_file}"
        )
