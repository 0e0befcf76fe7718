"""Start and stop etcd and pyetcd processes for end-to-end tests and benchmarks.

Both servers accept etcd's flags, so a command and a directory define a server. By default, all servers advertise the
same URLs. The cluster ID and the member ID are hashes of those URLs. Two servers on different ports therefore have the
same IDs, and their responses can be compared without masking.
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
from pyetcd.launch.program import NotReady  # noqa: F401  Tests import this exception together with Server.
from tests.upstream_tools import ROOT, TOOLS_DIRECTORY, require_tool

READY = "ready to serve client requests"
ADVERTISED_PEER = "http://127.0.0.1:2380"
ADVERTISED = Advertised("http://127.0.0.1:2379", ADVERTISED_PEER)
UPSTREAM_ETCD = (str(TOOLS_DIRECTORY / "etcd"),)
GO_GC_ENVIRONMENT = {"GOGC": "400"}
"""Makes short-lived Go programs collect garbage less often. etcdctl uses a third less CPU, and etcd a fifth less."""
LOW_BCRYPT_COST = "--bcrypt-cost=4"
HIDE_ENGINE = "import sys; sys.modules['pyetcd.consensus.raft.raftcore'] = None"
WITHOUT_ENGINE = (sys.executable, "-c", f"{HIDE_ENGINE}; from pyetcd.cli.main import main; sys.exit(main())")
"""The command for pyetcd as it behaves when it is installed without the Raft extension."""
free_ports = iter(free_port, 0)


def command_under_test() -> tuple[str, ...]:
    """Return the command of the ``pyetcd`` that is installed in the current Python environment.

    ``PYETCD_UNDER_TEST`` overrides the command. Set the variable to upstream etcd to validate a test itself.
    """
    if override := os.environ.get("PYETCD_UNDER_TEST"):
        return tuple(shlex.split(override))
    script = Path(sys.executable).parent / "pyetcd"
    return (str(script),) if script.exists() else PYETCD


class Server(EtcdProcess):
    """A server process whose data directory survives restarts. The server is ready when it has logged ``READY``."""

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
        if Path(command[0]).parent == TOOLS_DIRECTORY:
            require_tool(Path(command[0]).name)
        pin = () if cpu is None else ("taskset", "-c", str(cpu))
        super().__init__((*pin, *command), folder, flags, environment=environment, advertised=ADVERTISED)

    def start(self, timeout: float = 120) -> float:
        return super().start(timeout)

    def launch(self) -> int:
        """Start the process. The process is killed when pytest exits, even if a test failed or was skipped partway."""
        log_start = super().launch()
        assert self.process is not None
        atexit.register(self.process.kill)
        return log_start

    def is_ready(self) -> bool:
        return READY in self.log_text(self.log_start)


def etcdctl(
    endpoint: str, *arguments: str, stdin: str | None = None, timeout: float = 120
) -> subprocess.CompletedProcess[bytes]:
    """Run upstream etcdctl once, without the ETCDCTL_* variables of the environment.

    The timeouts are raised, because a busy machine can exceed the defaults of 2 s to connect and 5 s per command.
    """
    timeouts = ("--dial-timeout=60s", "--command-timeout=60s")
    return subprocess.run(
        [str(require_tool("etcdctl")), f"--endpoints={endpoint}", *timeouts, *arguments],
        input=None if stdin is None else stdin.encode(),
        stdin=subprocess.DEVNULL if stdin is None else None,
        capture_output=True,
        timeout=timeout,
        env={"PATH": os.environ.get("PATH", ""), **GO_GC_ENVIRONMENT},
    )
