"""Start and stop whole servers, official or ours, for end-to-end tests and benchmarks.

Both take etcd's flags, so a server is a command and a folder.  Advertised URLs are the same constants for every
server unless asked otherwise: the identity (cluster id, member id) is a hash of them, so two servers
started side by side on different ports carry the same ids and their answers can be compared unmasked.
"""

from __future__ import annotations

import atexit
import os
import shlex
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from pyetcd.launch.etcd_process import PYETCD, Advertised, EtcdProcess
from pyetcd.launch.ports import free_port
from pyetcd.launch.program import NotReady
from tests.upstream_tools import FOLDER, ROOT, need

__all__ = ["ADVERTISED_PEER", "OFFICIAL", "NotReady", "Server", "etcdctl", "free_ports", "our_command"]

READY = "ready to serve client requests"
ADVERTISED_PEER = "http://127.0.0.1:2380"
ADVERTISED = Advertised("http://127.0.0.1:2379", ADVERTISED_PEER)
OFFICIAL = (str(FOLDER / "etcd"),)
FEWER_COLLECTIONS = {"GOGC": "400"}
"""For official programs that live a short time: etcdctl takes a third less CPU, etcd a fifth."""
CHEAP_HASHES = "--bcrypt-cost=4"
HIDE_ENGINE = "import sys; sys.modules['pyetcd.consensus.raft.raftcore'] = None"
WITHOUT_ENGINE = (sys.executable, "-c", f"{HIDE_ENGINE}; from pyetcd.cli.main import main; sys.exit(main())")
"""Ours as it is installed without Rust."""
free_ports = iter(free_port, 0)


def our_command() -> tuple[str, ...]:
    """The installed ``pyetcd`` of the environment that runs this.

    ``PYETCD_UNDER_TEST`` names another command: official etcd in its place proves a test itself.
    """
    if instead := os.environ.get("PYETCD_UNDER_TEST"):
        return tuple(shlex.split(instead))
    script = Path(sys.executable).parent / "pyetcd"
    return (str(script),) if script.exists() else PYETCD


class Server(EtcdProcess):
    """One server process on a data directory that outlives its restarts; it is ready when its log says so."""

    cwd = ROOT

    def __init__(
        self,
        command: Sequence[str],
        folder: Path,
        flags: Sequence[str] = (),
        *,
        cpu: int | None = None,
        environment: Mapping[str, str] | None = None,
    ) -> None:
        if Path(command[0]).parent == FOLDER:
            need(Path(command[0]).name)
        pin = () if cpu is None else ("taskset", "-c", str(cpu))
        super().__init__((*pin, *command), folder, flags, environment=environment, advertised=ADVERTISED)

    def start(self, timeout: float = 120) -> float:
        return super().start(timeout)

    def launch(self) -> int:
        """Start it; it ends with the tests at the latest, also behind one that failed or was skipped halfway."""
        log_start = super().launch()
        assert self.process is not None
        atexit.register(self.process.kill)
        return log_start

    def is_ready(self) -> bool:
        return READY in self.log_text(self.log_start)


def etcdctl(
    endpoint: str, *arguments: str, stdin: str | None = None, timeout: float = 120
) -> subprocess.CompletedProcess[bytes]:
    """One call of official etcdctl; no ETCDCTL_* of the environment leaks in.

    By itself it gives a connection two seconds and a call five, which a busy machine may need.
    """
    patience = ("--dial-timeout=60s", "--command-timeout=60s")
    return subprocess.run(
        [str(need("etcdctl")), f"--endpoints={endpoint}", *patience, *arguments],
        input=None if stdin is None else stdin.encode(),
        stdin=subprocess.DEVNULL if stdin is None else None,
        capture_output=True,
        timeout=timeout,
        env={"PATH": os.environ.get("PATH", ""), **FEWER_COLLECTIONS},
    )
