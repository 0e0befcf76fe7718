"""Libraries and packages that only some members need are imported lazily, and not by a default startup."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

from pyetcd.launch.etcd_process import EtcdProcess
from pyetcd.operations.logs.messages import SERVING_INSECURELY
from tests.clusters.cluster import eventually

WHEN_NEEDED = {
    "bcrypt", "cryptography", "dns", "grpc", "h11", "jwt", "opentelemetry", "pathlib", "prometheus_client", "rich",
    "yaml", "twisted.application", "twisted.conch", "twisted.internet.reactor", "twisted.names", "twisted.trial",
    "pyetcd.api.http.peer_port", "pyetcd.server.joining.existing_cluster", "pyetcd.operations.logs.rotation",
    "pyetcd.consensus.rafthttp", "pyetcd.server.traffic_capture", "pyetcd.traffic_recording",
    "pyetcd.server.peers.peers", "pyetcd.service", "pyetcd.transport.tls.contexts",
}  # fmt: skip


def test_default_startup_does_not_import_optional_modules(tmp_path: Path) -> None:
    command = (sys.executable, "-X", "importtime", "-m", "pyetcd.cli.main")
    etcd = EtcdProcess(command, tmp_path)
    try:
        etcd.launch()
        eventually(lambda: SERVING_INSECURELY in etcd.log_text())
    finally:
        etcd.close()
    of_python, _, ours = etcd.log_text().partition("| site\n")
    assert of_python and "pyetcd.server.server" in ours
    loaded = re.findall(r"^import time:.*\| +(\S+)$", ours.partition(SERVING_INSECURELY)[0], re.MULTILINE)
    assert {name for name in WHEN_NEEDED for module in loaded if f"{module}.".startswith(f"{name}.")} == set()


def test_importing_the_cluster_code_loads_no_libraries_for_dns_or_http_or_jwt() -> None:
    modules = "pyetcd.server.peers.peers, pyetcd.server.joining.discovery, pyetcd.server.authentication"
    program = f"import sys, {modules}; print(*sys.modules)"
    loaded = set(subprocess.check_output([sys.executable, "-c", program], text=True).split())
    assert "pyetcd.consensus.rafthttp.http_client" in loaded and not loaded & {"dns", "h11", "jwt"}


def test_server_starts_when_optional_twisted_dependencies_are_broken(tmp_path: Path) -> None:
    """Every Twisted reactor imports pyOpenSSL, and Debian's pyOpenSSL fails with a newer cryptography package."""
    for name in ("OpenSSL", "h2"):
        (tmp_path / f"{name}.py").write_text("raise AttributeError('not for this cryptography')")
    command = ("env", f"PYTHONPATH={tmp_path}", sys.executable, "-m", "pyetcd.cli.main")
    etcd = EtcdProcess(command, tmp_path)
    try:
        etcd.launch()
        eventually(lambda: SERVING_INSECURELY in etcd.log_text())
    finally:
        etcd.close()
