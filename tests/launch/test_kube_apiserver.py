"""``KubeAPIServer`` as operator tests use it. `make kubernetes` tests a real API server with the same flags."""

from __future__ import annotations

import json
import socket
import ssl
import sys
import urllib.error
import urllib.request
from base64 import b64decode
from contextlib import closing
from pathlib import Path

import pytest

from pyetcd.launch.certificates import Authority
from pyetcd.launch.kube_apiserver import KubeAPIServer

STAND_IN = (sys.executable, str(Path(__file__).with_name("api_server.py")))
PATIENCE = 60


def ask(kubeconfig: Path, token: str = "") -> str:
    """Request /readyz with the administrator's token from ``kubeconfig``, or with ``token``, and return the body."""
    config = json.loads(kubeconfig.read_text())
    cluster = config["clusters"][0]["cluster"]
    token = token or config["users"][0]["user"]["token"]
    request = urllib.request.Request(f"{cluster['server']}/readyz", headers={"Authorization": f"Bearer {token}"})
    trusted = ssl.create_default_context(cadata=b64decode(cluster["certificate-authority-data"]).decode())
    with urllib.request.urlopen(request, timeout=PATIENCE, context=trusted) as answer:
        return str(answer.read().decode())


def test_credential_files_are_readable_only_by_owner(tmp_path: Path) -> None:
    tmp_path.chmod(0o755)
    (tmp_path / "kubeconfig").touch(0o644)
    KubeAPIServer("http://127.0.0.1:2379", STAND_IN, tmp_path)
    assert {path.name: path.stat().st_mode & 0o777 for path in tmp_path.iterdir()} == {
        "tokens.csv": 0o600, "accounts.key": 0o600, "kubeconfig": 0o600,
    }  # fmt: skip


def test_kubeconfig_token_is_accepted_and_other_tokens_are_rejected() -> None:
    with KubeAPIServer("http://127.0.0.1:2379", STAND_IN) as kubernetes:
        assert ask(kubernetes.kubeconfig) == "http://127.0.0.1:2379"
        with pytest.raises(urllib.error.HTTPError):
            ask(kubernetes.kubeconfig, "a stranger's")
        kubernetes.restart()
        assert ask(kubernetes.kubeconfig)
    assert not kubernetes.folder.exists()


@pytest.mark.parametrize("includes_ca", [False, True])
def test_own_certificate_without_key_identifiers_is_trusted(includes_ca, tmp_path, monkeypatch):
    monkeypatch.setattr(Authority, "has_key_identifiers", False)
    authority, chain = Authority(tmp_path), tmp_path / "chain.crt"
    certificate, key = authority.server()
    chain.write_text(Path(certificate).read_text() + (Path(authority.file).read_text() if includes_ca else ""))
    flags = [f"--tls-cert-file={chain}", f"--tls-private-key-file={key}"]
    with KubeAPIServer("http://127.0.0.1:2379", STAND_IN, flags=flags) as kubernetes:
        assert kubernetes.get("/readyz")[0] == 200


def test_connection_recovers_after_a_failed_request():
    with KubeAPIServer("unused", STAND_IN) as kubernetes, closing(kubernetes._connect(PATIENCE)) as connection:
        connection.connect()
        connection.sock.shutdown(socket.SHUT_RDWR)
        with pytest.raises(OSError):
            connection.exchange("GET", "/readyz", {})
        assert connection.exchange("GET", "/readyz", {}) == (200, b"unused")
        connection.connect()
        connection.sock.shutdown(socket.SHUT_RDWR)
        assert connection.exchange_with_retry("GET", "/readyz", {}, None) == (200, b"unused")
