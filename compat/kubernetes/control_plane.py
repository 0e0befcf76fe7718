"""Run kube-apiserver and kube-controller-manager, with an etcd server as the Kubernetes data store.

The cryptographic keys and the tokens are newly generated.
"""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

from pyetcd.launch.kube_apiserver import KubeAPIServer

from .api_client import Api
from .processes import Process, wait_until

EVENT_SECONDS = 20
COMPACTION_SECONDS = 20
SERVER_FLAGS = (
    f"--etcd-compaction-interval={COMPACTION_SECONDS}s",
    f"--event-ttl={EVENT_SECONDS}s",
    "--feature-gates=EtcdRangeStream=true",
)
START_SECONDS = 180.0
CONTROLLERS = "garbage-collector-controller,namespace-controller"


class ControlPlane:
    """A Kubernetes API server, a controller manager and an administrator account, with their files in ``folder``."""

    def __init__(self, programs: Path, store_url: str, folder: Path) -> None:
        self.programs, self.folder = programs, folder
        self._access = KubeAPIServer(store_url, [str(programs / "kube-apiserver")], folder, SERVER_FLAGS)
        self.server = Process(self._access.arguments(), folder / "apiserver.log")
        self.manager = Process(self._manager_command(), folder / "manager.log")
        self.api = Api(self._access)

    def start(self) -> float:
        """Start the Kubernetes API server, and return how many seconds it took to become ready (``/readyz``).

        The method waits first for the API server to write its certificate, and then for readiness. Raises
        ScenarioFailed if either wait exceeds START_SECONDS.
        """
        self.server.start()
        wait_until(self._access.certificate.exists, "the API server has written its certificate", START_SECONDS)
        return wait_until(self.ready, "the API server is ready", START_SECONDS)

    def restart(self) -> float:
        """Restart only the API server, and return the seconds until it was ready again."""
        self.server.stop()
        self.server.start()
        return wait_until(self.ready, "the API server is ready after its restart", START_SECONDS)

    def ready(self) -> bool:
        return self.api.call("GET", "/readyz")[0] == 200

    def stop(self) -> None:
        self.manager.stop()
        self.server.stop()

    def kubectl(self, *argv: str, stdin: str = "") -> str:
        """Run kubectl with ``stdin`` as its standard input, and return its standard output and standard error.

        A nonzero exit status is appended to the returned text.
        """
        done = subprocess.run(
            [str(self.programs / "kubectl"), f"--kubeconfig={self._access.kubeconfig}", *argv],
            input=stdin,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=300,
            env={**os.environ, "HOME": str(self.folder)},
        )
        return done.stdout + (f"(exit status {done.returncode})" if done.returncode else "")

    def _manager_command(self) -> list[str]:
        return [
            str(self.programs / "kube-controller-manager"),
            f"--kubeconfig={self._access.kubeconfig}",
            f"--controllers={CONTROLLERS}",
            "--leader-elect=false",
            "--secure-port=0",
        ]
