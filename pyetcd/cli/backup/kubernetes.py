"""Runs the Kubernetes API server of ``pyetcd backup serve`` for as long as the temporary server runs."""

from __future__ import annotations

import shlex
import time
from collections.abc import Callable
from threading import Event, Thread

from pyetcd.backup.kubernetes.api_server import PastAPIServer
from pyetcd.launch.kube_apiserver import READY_SECONDS
from pyetcd.launch.program import NotReady


class APIServerMonitor:
    """Starts an API server and monitors it on a thread, because the event loop must serve its requests."""

    def __init__(self, server: PastAPIServer, end: Callable[[str], object]) -> None:
        """Start the API server. If it fails, the monitor thread calls ``end`` with the reason. Raises NotReady."""
        self._server = server
        self._end = end
        self._closed = Event()
        server.launch()
        self._process = server.process
        Thread(target=self._watch, name="kube-apiserver", daemon=True).start()

    def close(self) -> None:
        self._closed.set()
        self._server.close()

    def _watch(self) -> None:
        if self._gets_ready():
            kubeconfig = shlex.quote(str(self._server.kubeconfig))
            print(
                f"The Kubernetes API server is ready. Try: kubectl --kubeconfig {kubeconfig} get namespaces", flush=True
            )
            while self._lives():
                pass
        if not self._closed.is_set():
            self._fail(f"was not ready within {READY_SECONDS:g} s" if self._lives() else "exited unexpectedly")

    def _gets_ready(self) -> bool:
        give_up = time.monotonic() + READY_SECONDS
        while self._lives() and time.monotonic() < give_up:
            if self._server.is_ready():
                return True
        return False

    def _lives(self) -> bool:
        """Wait for one polling interval. Return whether the API server is running and ``close`` has not been called."""
        return not self._closed.wait(self._server.pause) and self._process is not None and self._process.poll() is None

    def _fail(self, how: str) -> None:
        self._end(NotReady(f"{self._server.command[0]} {how}", self._server.log_text()).sentence)
