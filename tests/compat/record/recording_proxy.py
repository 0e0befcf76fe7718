"""Run ``pyetcd compat record`` as a subprocess."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import psutil

from pyetcd.launch.etcd_process import PYETCD
from pyetcd.launch.ports import free_port
from pyetcd.launch.program import Program
from pyetcd.traffic_recording.reader import Recording
from pyetcd.traffic_recording.records import Revision, UnaryCall
from tests.migrate.workload import until


class RecordingProxy(Program):
    """A proxy with one route for each of ``members``, which records to ``folder/recording``."""

    def __init__(
        self, folder: Path, members: Sequence[str], flags: Sequence[str] = (), command: Sequence[str] = PYETCD
    ) -> None:
        super().__init__(command, folder, flags)
        self.directory = folder / "recording"
        self.routes = {f"127.0.0.1:{free_port()}": member for member in members}
        self.endpoint = next(iter(self.routes))

    def arguments(self) -> list[str]:
        routes = [f"--route={listen}={member}" for listen, member in self.routes.items()]
        return [*self.command, "compat", "record", str(self.directory), *routes, *self.flags]

    def is_ready(self) -> bool:
        return "recording to" in self.log_text(self.log_start)

    @property
    def decoder(self) -> psutil.Process:
        (child,) = psutil.Process(self.pid).children()
        return child

    def recorded_revision(self) -> int:
        """Return the newest revision in the recording. A compaction of a later revision can end the recording early."""
        recording = Recording(self.directory)
        revisions = (each.revision for each in recording.changes() if isinstance(each, Revision))
        return max(revisions, default=recording.manifest.revision)

    def wait_until_recorded(self, revision: int) -> None:
        assert until(lambda: self.recorded_revision() >= revision), self.log_text()

    def calls(self, method: str = "", key: bytes = b"") -> list[UnaryCall]:
        """Return the recorded unary requests whose path ends with ``method``."""
        records = Recording(self.directory, key).calls()
        return [each for each in records if isinstance(each, UnaryCall) and each.origin.path.endswith(method)]
