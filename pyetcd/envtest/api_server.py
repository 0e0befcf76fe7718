"""Gives the proxy and the garbage collector access to the API server that a suite has configured.

TLS cannot relay a client certificate. The API server therefore also trusts a temporary CA, which issues a certificate
with the same user and groups for each client. Authorization and impersonation then work as they do without the proxy.
"""

from __future__ import annotations

import json
import ssl
from collections.abc import Sequence
from pathlib import Path

from pyetcd.envtest.readiness import APIConnection, address_of
from pyetcd.launch.certificates import Authority, CertKeyPair
from pyetcd.launch.kube_apiserver import RESPONSE_SECONDS, parse_flags
from pyetcd.launch.ports import free_port


class APIServer:
    """The suite connects to ``public_port``. The server that ``command`` starts listens on ``port``."""

    def __init__(self, command: Sequence[str], folder: Path, *, is_behind_proxy: bool) -> None:
        given = {name: values[-1] for name, values in parse_flags(command).items()}
        self.folder = folder
        self.bind_address = given.get("--bind-address") or "127.0.0.1"
        self.host, self.public_port = address_of(command)
        self.port = free_port() if is_behind_proxy else self.public_port
        directory = Path(given.get("--cert-dir", ""))
        self.certificate = Path(given.get("--tls-cert-file") or directory / "apiserver.crt").absolute()
        self.key = Path(given.get("--tls-private-key-file") or directory / "apiserver.key").absolute()
        self.client_authority = given.get("--client-ca-file", "")

        self._authority = Authority(folder, "pyetcd envtest")
        self._admin = self._authority.issue("admin", "pyetcd-envtest", organizations=["system:masters"])
        self._contexts: dict[tuple[str, ...], ssl.SSLContext] = {}
        authorities = (Path(each).read_bytes() for each in (self.client_authority, self._authority.file) if each)
        (trusted := folder / "client-authorities.crt").write_bytes(b"\n".join(authorities))
        self.command = [*command, f"--secure-port={self.port}", f"--client-ca-file={trusted}"]

    def context_of(self, user: str, groups: Sequence[str]) -> ssl.SSLContext:
        """Return the TLS settings that authenticate as ``user``. An empty user has no certificate."""
        if (key := (user, *groups)) not in self._contexts:
            pair = self._authority.issue("user", user, organizations=groups) if user else None
            self._contexts[key] = self._context(pair)
        return self._contexts[key]

    def connect(self) -> APIConnection:
        return APIConnection(self.host, self.port, timeout=RESPONSE_SECONDS, context=self._context(self._admin))

    def write_kubeconfig(self) -> Path:
        host = f"[{self.host}]" if ":" in self.host else self.host
        cluster = {"server": f"https://{host}:{self.port}", "certificate-authority": str(self.certificate)}
        user = {"client-certificate": self._admin.cert, "client-key": self._admin.key}
        config = {
            "clusters": [{"name": "envtest", "cluster": cluster}],
            "users": [{"name": "envtest", "user": user}],
            "contexts": [{"name": "envtest", "context": {"cluster": "envtest", "user": "envtest"}}],
            "current-context": "envtest",
        }
        (path := self.folder / "kubeconfig").write_text(json.dumps(config))
        return path

    def _context(self, client: CertKeyPair | None) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(self.certificate)
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # envtest keeps the CA of this certificate in memory.
        context.check_hostname = False
        if client:
            context.load_cert_chain(*client)
        return context
