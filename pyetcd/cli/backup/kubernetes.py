"""The API server of ``pyetcd backup serve``, which lives as long as the etcd below it."""

from __future__ import annotations

import shlex
import time
from collections.abc import Callable
from threading import Event, Thread

from pyetcd.backup.kubernetes.api_server import PastAPIServer
from pyetcd.launch.kube_apiserver import READY_SECONDS
from pyetcd.launch.program import NotReady


class Companion:
    """Watches an API server on a thread, because the loop has to answer it meanwhile."""

    def __init__(self, server: PastAPIServer, end: Callable[[str], object]) -> None:
        """``end`` hears on that thread why the server has failed.  Raises NotReady."""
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
            print(f"its API server is ready: kubectl --kubeconfig {kubeconfig} get namespaces", flush=True)
            while self._lives():
                pass
        if not self._closed.is_set():
            self._fail(f"was not ready within {READY_SECONDS:g} s" if self._lives() else "has ended")

    def _gets_ready(self) -> bool:
        give_up = time.monotonic() + READY_SECONDS
        while self._lives() and time.monotonic() < give_up:
            if self._server.is_ready():
                return True
        return False

    def _lives(self) -> bool:
        """Wait a moment, and tell whether the server still runs and is wanted."""
        return not self._closed.wait(self._server.pause) and self._process is not None and self._process.poll() is None

    def _fail(self, how: str) -> None:
        self._end(NotReady(f"{self._server.command[0]} {how}", self._server.log_text()).sentence)
