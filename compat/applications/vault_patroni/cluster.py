"""Run the three-member etcd cluster that Vault and Patroni use, and migrate it to pyetcd as the guides describe."""

from __future__ import annotations

import os
import signal
import subprocess
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from pyetcd.compat.kubernetes.etcd_backend import EtcdBackend
from pyetcd.compat.kubernetes.processes import Process, ScenarioFailed
from pyetcd.launch.ports import free_port

from .locks import call
from .polling import wait_for

COMMAND_SECONDS = 300
CUTOVER_LIMITS = ("--max-pause=10", "--max-lag-seconds=10")  # the defaults are too strict for a busy test machine


class Cluster:
    """An upstream etcd cluster that is never migrated. Its test results are the baseline for MigratingCluster.

    The migration methods do nothing, so that the same scenario can run on this class and on MigratingCluster. The
    attribute ``urls`` lists the endpoints for Vault and Patroni.
    """

    def __init__(self, etcd: str, folder: Path) -> None:
        self._folder = folder
        self._store = EtcdBackend(etcd, folder, members=3)
        self.urls: Sequence[str] = self._store.urls

    def start(self) -> None:
        self._store.start()

    def replace_members(self) -> None:
        return

    def start_mirror(self) -> None:
        return

    def cut_over(self) -> None:
        return

    def kill_leader(self) -> None:
        """Kill the leader with SIGKILL, and leave it down."""
        leader = call(self.urls, "maintenance/status", {})["leader"]
        name = next(one["name"] for one in call(self.urls, "cluster/member/list", {})["members"] if one["ID"] == leader)
        (pid,) = (pid for pid, arguments in self._members().items() if f"--name={name}" in arguments)
        os.kill(pid, signal.SIGKILL)

    def stop(self) -> None:
        for pid in self._members():
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        self._store.stop()

    def _members(self) -> dict[int, list[str]]:
        """Return a map from PID to command line for the processes that use a data directory of this cluster.

        The processes are looked up in /proc, because some members are not children of this process.
        """
        found = {}
        for process in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):
                arguments = (process / "cmdline").read_text(errors="replace").split("\0")
                if any(argument.startswith(f"--data-dir={self._folder}/") for argument in arguments):
                    found[int(process.name)] = arguments
        return found


class MigratingCluster(Cluster):
    """A cluster that starts on upstream etcd and migrates to pyetcd."""

    def __init__(self, etcd: str, folder: Path, pyetcd: Sequence[str]) -> None:
        super().__init__(etcd, folder)
        self._command = [*pyetcd, "migrate"]
        self._data_dir = f"--data-dir={folder / 'migration'}"
        self._mirror = Process([], folder / "mirror.log")

    def replace_members(self) -> None:
        """Replace all members. The new members take over the client addresses of the old members."""
        members = [f"--new=new{number}={_free_url()},{_free_url()}" for number in range(len(self.urls))]
        self._migrate("replace", "start", f"--from={self.urls[0]}", *members)

    def start_mirror(self) -> None:
        url = _free_url()
        flags = [f"--listen-client-urls={url}", f"--advertise-client-urls={url}", f"--listen-peer-urls={_free_url()}"]
        source = f"--from={','.join(self.urls)}"
        self._mirror.command = [*self._command, "start", "--forward-writes", source, self._data_dir, *flags]
        self._mirror.start()
        wait_for(lambda: "mirror follows" in self._mirror.log.read_text(errors="replace"), "the mirror follows")
        self.urls = [url]

    def cut_over(self) -> None:
        """Cut over from the etcd cluster to the pyetcd cluster, complete the migration, and stop the etcd cluster."""
        self._migrate("verify")
        self._migrate("cutover", "--fence=none", *CUTOVER_LIMITS)
        self._migrate("stop", "--complete")
        self._store.stop()

    def stop(self) -> None:
        super().stop()
        self._mirror.stop(signal.SIGKILL)

    def _migrate(self, *arguments: str) -> None:
        command = [*self._command, *arguments, self._data_dir]
        done = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=COMMAND_SECONDS
        )
        if done.returncode:
            output = (done.stdout + done.stderr)[-400:]
            raise ScenarioFailed(f"migrate {arguments[0]} exited with status {done.returncode}: {output}")


def _free_url() -> str:
    return f"http://127.0.0.1:{free_port()}"
