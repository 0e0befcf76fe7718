"""Certificates for mutual TLS that can be replaced while the servers and the backup process are running."""

from __future__ import annotations

import shutil
from itertools import count
from pathlib import Path

from pyetcd.launch.certificates import Authority


class RotatingCertificates:
    """The files behind ``server_flags`` and ``client_flags``.

    Servers and clients have separate CAs, because etcd reloads its certificate but not the CA that it trusts.
    """

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._numbers = count()
        self._client_authority = Authority(directory / "clients", "client authority")
        self.replace_server_authority()
        self.renew_client_certificate()
        self.server_flags = (
            f"--cert-file={directory / 'server.crt'}",
            f"--key-file={directory / 'server.key'}",
            f"--trusted-ca-file={self._client_authority.file}",
            "--client-cert-auth",
            "--enable-grpc-gateway=false",
        )
        self.client_flags = (
            f"--cacert={directory / 'ca.crt'}",
            f"--cert={directory / 'clients' / 'backup.crt'}",
            f"--key={directory / 'clients' / 'backup.key'}",
        )

    def replace_server_authority(self) -> None:
        """Give the servers a certificate from a new CA, and make the clients trust only that CA."""
        name = f"servers-{next(self._numbers)}"
        authority = Authority(self._directory / name, name)
        for file in (*authority.server(), authority.file):
            shutil.copy(file, self._directory)

    def expire_client_certificate(self) -> None:
        self._client_authority.issue("backup", "backup", days=(-2, -1))

    def renew_client_certificate(self) -> None:
        self._client_authority.issue("backup", "backup")
