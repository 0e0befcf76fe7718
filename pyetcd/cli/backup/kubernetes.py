"""Runs a Kubernetes API server on top of the etcd server that ``pyetcd backup serve`` starts from a backup.

The API server runs for as long as that etcd server does.
"""

from __future__ import annotations

import shlex
import time
from collections.abc import Callable
from threading import Event, Thread

from pyetcd.backup.kubernetes.api_server import IsolatedAPIServer
from pyetcd.launch.kube_apiserver import READY_SECONDS
from pyetcd.launch.program import NotReady


class APIServerMonitor:
    """Starts a Kubernetes API server and monitors it on a background thread.

    The monitor cannot run on the event loop, because the event loop must answer the API server's etcd requests.
    """

    def __init__(self, server: IsolatedAPIServer, on_failure: Callable[[str], object]) -> None:
        """Start the API server. Raises NotReady if its binary cannot be executed.

        If the API server fails later, the monitor thread calls ``on_failure`` with the reason.
        """
        self._server = server
        self._on_failure = on_failure
        self._closed = Event()
        server.launch()
        self._process = server.process
        Thread(target=self._watch, name="kube-apiserver", daemon=True).start()

    def close(self) -> None:
        self._closed.set()
        self._server.close()

    def _watch(self) -> None:
        if self._wait_until_ready():
            kubeconfig = shlex.quote(str(self._server.kubeconfig))
            print(
                f"The Kubernetes API server is ready. Try: kubectl --kubeconfig {kubeconfig} get namespaces", flush=True
            )
            while self._is_still_running():
                pass
        if not self._closed.is_set():
            self._fail(
                f"was not ready within {READY_SECONDS:g} s" if self._is_still_running() else "exited unexpectedly"
            )

    def _wait_until_ready(self) -> bool:
        deadline = time.monotonic() + READY_SECONDS
        while self._is_still_running() and time.monotonic() < deadline:
            if self._server.is_ready():
                return True
        return False

    def _is_still_running(self) -> bool:
        """Wait for one polling interval. Return whether the API server is running and ``close`` has not been called."""
        return not self._closed.wait(self._server.pause) and self._process is not None and self._process.poll() is None

    def _fail(self, reason: str) -> None:
        self._on_failure(NotReady(f"{self._server.command[0]} {reason}", self._server.log_text()).sentence)
