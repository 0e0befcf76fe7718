"""Runs the controllers that finish deletions. They connect directly to the API server, so they get no faults."""

from __future__ import annotations

import signal
from contextlib import closing
from pathlib import Path
from threading import Event, Thread

from pyetcd.envtest.api_server import APIServer
from pyetcd.envtest.run_directory import RunDirectory
from pyetcd.launch.kube_apiserver import AGGREGATED_DISCOVERY
from pyetcd.launch.kube_controller_manager import STANDALONE_FLAGS
from pyetcd.launch.program import NotReady, Program

NAMESPACE_CONTROLLERS = ("namespace", "pvc-protection", "pv-protection")  # Volumes have finalizers.
POLL_SECONDS = 0.3


class _ControllerManager(Program):
    process_group = 0

    def __init__(self, program: str, kubeconfig: Path, *controllers: str) -> None:
        flags = f"--kubeconfig={kubeconfig}", f"--controllers={','.join(controllers)}"
        super().__init__([program], kubeconfig.with_name(controllers[0]), flags)

    def arguments(self) -> list[str]:
        return [*self.command, *self.flags, *STANDALONE_FLAGS]

    def raise_if_failed(self) -> None:
        if self.process and (status := self.process.poll()) and status != -signal.SIGTERM:  # SIGTERM ends the run.
            raise NotReady(f"{self.command[0]} exited with status {status}", self.log_text(self.log_start))


class GarbageCollector:
    """Restarts the collector when the served resources change, which it would notice only after 30 seconds.

    Namespaces have their own process, because each restart would postpone their deletion by five seconds.
    """

    def __init__(self, server: APIServer, program: str, run: RunDirectory) -> None:
        kubeconfig = server.write_kubeconfig()
        self._collector = _ControllerManager(program, kubeconfig, "garbagecollector")
        self._namespaces = _ControllerManager(program, kubeconfig, *NAMESPACE_CONTROLLERS)
        self._connection = server.connect()
        self._run = run
        self._stop = Event()
        self._thread = Thread(target=self._supervise, name="garbage collector")
        self._thread.start()

    def close(self) -> None:
        self._stop.set()
        self._thread.join()

    def _supervise(self) -> None:
        try:
            with closing(self._collector), closing(self._namespaces), closing(self._connection):
                self._follow_discovery()
        except NotReady as error:
            self._run.record("error", f"--gc failed, because {error.sentence}")

    def _follow_discovery(self) -> None:
        previous = collected = None
        while not self._stop.wait(POLL_SECONDS):
            self._collector.raise_if_failed()
            self._namespaces.raise_if_failed()
            served = self._connection.read("/apis", f"{AGGREGATED_DISCOVERY},application/json")
            # Waiting for two equal results saves restarts while a suite installs many CRDs.
            if served and served == previous != collected and self._connection.read("/healthz"):
                self._collector.kill()
                self._collector.launch()
                if not self._namespaces.process:
                    self._namespaces.launch()
                collected = served
            previous = served
