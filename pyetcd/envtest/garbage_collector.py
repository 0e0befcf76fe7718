"""Runs the controllers that finish deletions. They connect directly to the API server, so they get no faults."""

from __future__ import annotations

from contextlib import closing
from threading import Event, Thread

from pyetcd.envtest.api_server import APIServer
from pyetcd.envtest.run_directory import RunDirectory
from pyetcd.launch.kube_apiserver import AGGREGATED_DISCOVERY
from pyetcd.launch.kube_controller_manager import STANDALONE_FLAGS
from pyetcd.launch.program import NotReady, Program

CONTROLLERS = (
    "garbagecollector,namespace,pvc-protection,pv-protection"  # A volume's finalizer would block its deletion.
)
POLL_SECONDS = 0.3


class _ControllerManager(Program):
    process_group = 0

    def arguments(self) -> list[str]:
        return [*self.command, *self.flags, *STANDALONE_FLAGS, f"--controllers={CONTROLLERS}"]


class GarbageCollector:
    """Restarts the controller manager when the served resources change, which it would notice only after 30 seconds."""

    def __init__(self, server: APIServer, program: str, run: RunDirectory) -> None:
        self._manager = _ControllerManager([program], server.folder, [f"--kubeconfig={server.write_kubeconfig()}"])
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
            with closing(self._manager), closing(self._connection):
                self._follow_discovery()
        except NotReady as error:
            self._run.record("error", f"--gc failed, because {error.sentence}")

    def _follow_discovery(self) -> None:
        manager = self._manager
        previous = collected = None
        while not self._stop.wait(POLL_SECONDS):
            # A negative status comes from the signal that ends the whole run.
            if manager.process and (status := manager.process.poll() or 0) > 0:
                raise NotReady(f"{manager.command[0]} exited with status {status}", manager.log_text(manager.log_start))
            served = self._connection.read("/apis", f"{AGGREGATED_DISCOVERY},application/json")
            # Waiting for two equal results saves restarts while a suite installs many CRDs.
            if served and served == previous != collected and self._connection.read("/healthz"):
                manager.kill()
                manager.launch()
                collected = served
            previous = served
