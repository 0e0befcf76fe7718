"""Run a program in private Linux namespaces.

The kernel removes the program's mounts, network and child processes when the program ends, even after SIGKILL.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Sequence

from pyetcd.launch.python_subprocess import python_module

NAMESPACES_ENV = "PYETCD_OWN_NAMESPACES"
FIRST_PROCESS = ("setpriv", "--pdeathsig=KILL", "unshare", "--mount-proc")
TRIAL_NETWORK = "ip link add try0 type bridge && ip link add try1 type veth peer name try2"


def reexec_in_namespaces(module: str, arguments: Sequence[str], *, network: bool) -> None:
    """Replace this process with ``python -m module``, running in new Linux namespaces.

    If this process already runs in those namespaces, or if the machine does not allow namespaces, the function returns
    instead.

    Pass ``network=True`` to also get a network namespace on machines that allow one.
    """
    if has_private_namespace("mounts"):
        signal.signal(signal.SIGTERM, signal.default_int_handler)  # PID 1 would otherwise ignore the signal
        return
    network = network and can_unshare(network=True)
    if network or can_unshare(network=False):
        command = [*_unshare(network), *python_module(__name__), *python_module(module), *arguments]
        os.execvpe(command[0], command, {**os.environ, NAMESPACES_ENV: "mounts network" if network else "mounts"})


def has_private_namespace(kind: str) -> bool:
    """Return whether this test runs in a Linux namespace that it created. ``kind`` is "mounts" or "network"."""
    return os.getpid() == 1 and kind in os.environ.get(NAMESPACES_ENV, "").split()


def can_unshare(*, network: bool) -> bool:
    command = [*_unshare(network), "--fork", *FIRST_PROCESS, "sh", "-c", TRIAL_NETWORK if network else "true"]
    try:
        return subprocess.run(command, capture_output=True).returncode == 0
    except OSError:
        return False


def _unshare(network: bool) -> list[str]:
    return ["unshare", "--mount", "--pid", *["--net"] * network, *["--map-root-user"] * (os.geteuid() != 0)]


def _supervise(command: Sequence[str]) -> int:
    """Run ``command``, which starts PID 1 of the new namespaces, and forward signals to that process.

    This function is necessary because ``unshare --fork`` does not forward signals.
    """
    first = subprocess.Popen([*FIRST_PROCESS, *command], process_group=0, close_fds=False)
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda received, _: first.send_signal(received))
    return first.wait()


if __name__ == "__main__":
    sys.exit(_supervise(sys.argv[1:]))
