"""Run Kubernetes' API server as a process of its own, with any etcd for its store."""

from __future__ import annotations

import json
import secrets
import ssl
from collections.abc import Sequence
from contextlib import closing
from http.client import HTTPException, HTTPSConnection
from pathlib import Path

from pyetcd.launch.ports import free_port
from pyetcd.launch.program import Program

KUBE_APISERVER = ("kube-apiserver",)
READY_SECONDS = 180.0
ANSWER_SECONDS = 10.0


class KubeAPIServer(Program):
    """An API server on a free port of 127.0.0.1, with one administrator and nothing that runs pods.

        with Etcd() as etcd, KubeAPIServer(etcd.url) as kubernetes:
            subprocess.run(["kubectl", f"--kubeconfig={kubernetes.kubeconfig}", "get", "namespaces"])

    ``etcd_url``: of its store, several with commas between them.  ``token`` is the administrator's, and ``certificate``
    the file that vouches for the server once it has started; ``kubeconfig`` has both.  The rest is as of EtcdProcess.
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
        self.port, self.token = free_port(), secrets.token_hex(16)
        self.certificates = self.folder / "certificates"
        self.certificate = self.certificates / "apiserver.crt"
        self.kubeconfig = self.folder / "kubeconfig"
        self._write_credentials()

    @property
    def url(self) -> str:
        return f"https://127.0.0.1:{self.port}"

    def start(self, timeout: float = READY_SECONDS) -> float:
        return super().start(timeout)

    def _write_credentials(self) -> None:
        """Write the administrator's credentials, and the key that signs tokens of service accounts."""
        self.folder.mkdir(parents=True, exist_ok=True)
        _write_secret(self.folder / "tokens.csv", f'{self.token},admin,admin,"system:masters"\n'.encode())
        _write_secret(self.folder / "accounts.key", _private_key())
        _write_secret(self.kubeconfig, json.dumps(self._access()).encode())

    def _access(self) -> dict[str, object]:
        cluster = {"server": self.url, "certificate-authority": str(self.certificate)}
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
        return [
            *self.command,
            f"--etcd-servers={self.etcd_url}",
            "--bind-address=127.0.0.1",
            f"--secure-port={self.port}",
            f"--cert-dir={self.certificates}",
            # written into objects, never listened on: an address of the range for documentation
            "--advertise-address=192.0.2.1",
            "--endpoint-reconciler-type=none",
            "--service-cluster-ip-range=10.0.0.0/24",
            "--service-account-issuer=https://kubernetes.default.svc",
            f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}",
            f"--token-auth-file={self.folder / 'tokens.csv'}",
            "--authorization-mode=RBAC",
            "--shutdown-delay-duration=0s",
            *self.flags,
        ]

    def is_ready(self) -> bool:
        """Return whether /readyz is good."""
        try:
            return self.get("/readyz")[0] == 200
        except (OSError, HTTPException):
            return False

    def get(self, path: str, timeout: float = ANSWER_SECONDS) -> tuple[int, bytes]:
        """Return status and body of a GET by the administrator.  Raises OSError, HTTPException."""
        trusted = ssl.create_default_context(cafile=self.certificate)
        with closing(HTTPSConnection("127.0.0.1", self.port, timeout=timeout, context=trusted)) as connection:
            connection.request("GET", path, headers={"Authorization": f"Bearer {self.token}"})
            answer = connection.getresponse()
            return answer.status, answer.read()


def _write_secret(path: Path, content: bytes) -> None:
    """Write a file for no other user of the machine, who could be the administrator with it."""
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
