"""Run the Kubernetes API server as a subprocess, backed by any etcd-compatible server."""

from __future__ import annotations

import json
import re
import secrets
import shutil
import ssl
from base64 import b64encode
from collections.abc import Sequence
from contextlib import closing
from http.client import HTTPException
from pathlib import Path

from pyetcd.launch.kube_connection import AdminConnection
from pyetcd.launch.ports import free_port
from pyetcd.launch.program import NotReady, Program
from pyetcd.launch.tools import find_tool

KUBE_APISERVER = ("kube-apiserver",)
READY_SECONDS = 180.0
RESPONSE_SECONDS = 10.0
AGGREGATED_DISCOVERY = ",".join(
    f"application/json;g=apidiscovery.k8s.io;v={version};as=APIGroupDiscoveryList" for version in ("v2", "v2beta1")
)
_NEWER_FLAGS = {
    "--shutdown-watch-termination-grace-period": "1s",  # Open watches would delay the shutdown by a minute.
    "--lease-reuse-duration-seconds": "0",  # Etcd.advance() can expire a lease that the API server would reuse.
}
"""Flags that old Kubernetes releases do not have."""
_ADDITIVE_FLAGS = ("--service-account-key-file",)  # The server must still accept the tokens that it signs.
_AUTHORITY = re.compile(rb'"certificate-authority(?:-data)?": "(?:[^"\\]|\\.)*"')
_ALTERNATIVE_FLAGS = {"--authorization-config": "--authorization-mode"}


def parse_flags(flags: Sequence[str]) -> dict[str, list[str]]:
    """Return the values of each flag, which can be written as ``--name=value`` or as two arguments."""
    values: dict[str, list[str]] = {}
    for flag, following in zip(flags, [*flags[1:], "--"], strict=False):
        if flag.startswith("--"):
            name, equals, value = flag.partition("=")
            value = value if equals else "true" if following.startswith("-") else following
            values.setdefault(name.replace("_", "-"), []).append(value)
    return values


class KubeAPIServer(Program):
    """A Kubernetes API server that runs as a subprocess on a free port of 127.0.0.1.

    The server has one administrator account. No other Kubernetes component is started, so pods do not run. For example:

        with Etcd() as etcd, KubeAPIServer(etcd.url) as kubernetes:
            subprocess.run(["kubectl", f"--kubeconfig={kubernetes.kubeconfig}", "get", "namespaces"])

    The server ends when the current process exits or is killed.

    Args:
        etcd_url: URL of the etcd server, or a comma-separated list of URLs.
        command: Command to run, as a string or a list of arguments. The default is ``kube-apiserver`` on the PATH,
            or else from ``pyetcd tools install``.
        folder: Directory for the credentials and the log. If None, a temporary directory is used, and ``close`` deletes
            it.
        flags: Additional kube-apiserver flags, which override the generated flags.

    Attributes:
        token: The administrator's bearer token.
        certificate: The certificate file with which clients verify the server. The file exists once the server has
            started.
        kubeconfig: A kubeconfig file with the URL, the token and the certificate. Once the server has started, it
            names no other file.
    """

    pause = 0.1

    def __init__(
        self,
        etcd_url: str,
        command: str | Sequence[str] = KUBE_APISERVER,
        folder: Path | None = None,
        flags: Sequence[str] = (),
    ) -> None:
        super().__init__(command, folder, flags)
        self.etcd_url = etcd_url
        self._newer_flags = dict(_NEWER_FLAGS)
        if self.command and not shutil.which(self.command[0]) and (installed := find_tool(self.command[0])):
            self.command = (installed, *self.command[1:])
        given = {name: values[-1] for name, values in parse_flags(self.flags).items()}
        self.port, self.token = int(given.get("--secure-port") or free_port()), secrets.token_hex(16)
        self.certificates = Path(given.get("--cert-dir") or self.folder / "certificates").absolute()
        self.certificate = Path(given.get("--tls-cert-file") or self.certificates / "apiserver.crt").absolute()
        self._key = Path(given.get("--tls-private-key-file") or self.certificates / "apiserver.key").absolute()
        self._write_credentials(given.get("--token-auth-file"))
        self._kubeconfigs: list[Path] = []
        self.kubeconfig = self._write_kubeconfig("kubeconfig", self.url)

    @property
    def url(self) -> str:
        """The HTTPS URL of the API server."""
        return f"https://127.0.0.1:{self.port}"

    def start(self, timeout: float = READY_SECONDS) -> float:
        try:
            seconds = super().start(timeout)
        except NotReady as error:
            unknown = [name for name in self._newer_flags if f"unknown flag: {name}" in str(error)]
            if not unknown:
                raise
        else:
            self._embed_certificate()
            return seconds
        del self._newer_flags[unknown[0]]
        return self.start(timeout)

    def _write_credentials(self, token_file: str | None) -> None:
        """Write the administrator's credentials and the signing key for service account tokens."""
        self.folder.mkdir(parents=True, exist_ok=True)
        others = Path(token_file).read_bytes() if token_file else b""
        _write_secret(self.folder / "tokens.csv", f'{self.token},admin,admin,"system:masters"\n'.encode() + others)
        _write_secret(self.folder / "accounts.key", _private_key())

    def _write_kubeconfig(self, name: str, url: str) -> Path:
        _write_secret(self.folder / name, json.dumps(self._build_kubeconfig(url)).encode())
        self._kubeconfigs.append(self.folder / name)
        return self.folder / name

    def _embed_certificate(self) -> None:
        """Put the certificate into each kubeconfig. The server creates it only when it starts."""
        embedded = b'"certificate-authority-data": "%s"' % b64encode(self.certificate.read_bytes())
        for path in filter(Path.exists, self._kubeconfigs):
            if embedded not in (content := path.read_bytes()):
                path.write_bytes(_AUTHORITY.sub(embedded, content, 1))

    def _build_kubeconfig(self, url: str) -> dict[str, object]:
        cluster = {"server": url, "certificate-authority": str(self.certificate)}
        return {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "it", "cluster": cluster}],
            "users": [{"name": "admin", "user": {"token": self.token}}],
            "contexts": [{"name": "it", "context": {"cluster": "it", "user": "admin"}}],
            "current-context": "it",
        }

    def arguments(self) -> list[str]:
        key = self.folder / "accounts.key"
        defaults = [
            f"--etcd-servers={self.etcd_url}",
            "--bind-address=127.0.0.1",
            f"--secure-port={self.port}",
            f"--cert-dir={self.certificates}",
            # This address is only written into objects and never used. It is in the range reserved for documentation.
            "--advertise-address=192.0.2.1",
            "--endpoint-reconciler-type=none",
            "--service-cluster-ip-range=10.0.0.0/24",
            "--service-account-issuer=https://kubernetes.default.svc",
            f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}",
            "--enable-aggregator-routing=true",  # A Service's cluster IP can belong to a host on the user's network.
            "--authorization-mode=RBAC",
            "--shutdown-delay-duration=0s",
            *map("=".join, self._newer_flags.items()),
        ]
        # A repeated flag would extend a list instead of replacing it.
        given = {_ALTERNATIVE_FLAGS.get(name, name) for name in parse_flags(self.flags) if name not in _ADDITIVE_FLAGS}
        defaults = [flag for flag in defaults if flag.partition("=")[0] not in given]
        tokens = f"--token-auth-file={self.folder / 'tokens.csv'}"  # It includes the tokens of the user's own file.
        if "--token-auth-file" in given:
            return [*self.command, *defaults, *self.flags, tokens]
        return [*self.command, *defaults, tokens, *self.flags]

    def is_ready(self) -> bool:
        """Return whether ``/readyz`` responds with status 200."""
        try:
            return self.get("/readyz")[0] == 200
        except (OSError, HTTPException):
            return False

    def get(self, path: str, timeout: float = RESPONSE_SECONDS) -> tuple[int, bytes]:
        """Send a GET request as the administrator.

        Args:
            path: Request path, such as ``/api/v1/namespaces``.
            timeout: Socket timeout, in seconds.

        Returns:
            The HTTP status code and the response body.

        Raises:
            OSError: If the connection fails or times out.
            HTTPException: If the response is not valid HTTP.
        """
        with closing(self._connect(timeout)) as connection:
            return connection.exchange("GET", path, {})

    def _connect(self, timeout: float) -> AdminConnection:
        return AdminConnection(self.port, self.token, self._client_context(), timeout)

    def _client_context(self) -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=self.certificate)
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # The user's --tls-cert-file may not include its CA.
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # Kubernetes accepts a CA without the key usage extension.
        return context


def _write_secret(path: Path, content: bytes) -> None:
    """Write a file that only its owner can read, because the contents grant administrator access."""
    path.touch()
    path.chmod(0o600)
    path.write_bytes(content)


def _private_key() -> bytes:
    from cryptography.hazmat.primitives import serialization
    from cryptography.hazmat.primitives.asymmetric import rsa

    key = rsa.generate_private_key(public_exponent=65537, key_size=2048)
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
