"""Run the Kubernetes scheduler as a subprocess."""

from collections.abc import Sequence
from pathlib import Path

from pyetcd.launch.kube_controller_manager import STANDALONE_FLAGS
from pyetcd.launch.program import Program


class KubeScheduler(Program):
    """A scheduler that listens on no port."""

    def __init__(self, command: str | Sequence[str], folder: Path, kubeconfig: Path) -> None:
        super().__init__(command, folder, ())
        self._kubeconfig = kubeconfig

    def arguments(self) -> list[str]:
        return [*self.command, f"--kubeconfig={self._kubeconfig}", *STANDALONE_FLAGS]

    def is_ready(self) -> bool:
        is_running = self.process is not None and self.process.poll() is None
        return is_running and "Starting Kubernetes Scheduler" in self.log_text(self.log_start)
