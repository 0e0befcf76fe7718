"""The certificates for ``Etcd(tls=True)``. They are generated once per process and deleted when it exits."""

from __future__ import annotations

from functools import cache
from typing import TYPE_CHECKING, NamedTuple

from pyetcd.launch.temp_directory import TemporaryFolder

if TYPE_CHECKING:
    from pyetcd.launch.certificates import CertKeyPair

CLIENT_AUTH = "--client-cert-auth"
CLIENT_NAME = "root"


class TLSFiles(NamedTuple):
    """Paths of the PEM files that clients need.

    Attributes:
        ca: CA certificate that verifies the server.
        cert: Client certificate. If authentication is enabled, it identifies the ``root`` user.
        key: Private key of the client certificate.
    """

    ca: str
    cert: str
    key: str


@cache
def _directory() -> TemporaryFolder:
    return TemporaryFolder("etcd-tls-")


@cache
def _generate() -> tuple[CertKeyPair, TLSFiles]:
    from pyetcd.launch.certificates import Authority  # cryptography is slow to import

    authority = Authority(_directory().path)
    return authority.server(), TLSFiles(authority.file, *authority.issue("client", CLIENT_NAME))


def client_files() -> TLSFiles:
    return _generate()[1]


def server_flags(*, client_cert_auth: bool) -> list[str]:
    """Return the server's TLS flags. If ``client_cert_auth`` is true, the server requires a client certificate."""
    pair, client = _generate()
    flags = [f"--cert-file={pair.cert}", f"--key-file={pair.key}"]
    return [*flags, f"--trusted-ca-file={client.ca}"] if client_cert_auth else flags
