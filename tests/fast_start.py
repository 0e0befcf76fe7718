"""Starts ``pyetcd`` processes with 0.05 s of CPU instead of 0.4 s. The tests start more than a thousand processes.

A fork server (fork_server.py) imports the modules once, and forks for each start. The new process is an ordinary child
of the test process, with its own PID, signal handlers, files and exit status.

If ``PYETCD_UNDER_TEST`` is the ``pyetcd`` of another virtual environment, such as the mypyc build, it gets a second
fork server. Other programs start normally, and so does ``pyetcd`` with different Python environment variables.
"""

from __future__ import annotations

import ctypes
import inspect
import json
import os
import socket
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from threading import Lock
from typing import Any

from pyetcd.launch.etcd_process import PYETCD
from tests.fork_server import MAX_REQUEST_BYTES, STARTUP_HOOK
from tests.servers import command_under_test

PROGRAM = str(Path(sys.executable).parent / "pyetcd")
_PR_SET_CHILD_SUBREAPER = 36  # from <sys/prctl.h>
_STARTUP_PREFIXES = ("PYTHON", "LD_", "LC_", "LANG", "TZ")
"""Prefixes of the environment variables that the interpreter and its libraries read only at startup."""
_DEFAULT_OPTIONS: Mapping[str, object] = {
    "preexec_fn": None, "pass_fds": (), "close_fds": True, "restore_signals": True, "shell": False, "process_group": -1,
    "executable": None, "gid": None, "gids": None, "uid": None, "umask": -1,
}  # fmt: skip
"""The values that subprocess passes to ``_execute_child`` if the caller sets no special options."""


def install() -> None:
    """Make ``subprocess`` start ``pyetcd`` through the fork server. This function has an effect only on Linux."""
    if sys.platform != "linux":
        return
    # _execute_child is the only method in which Popen creates a process.
    start = subprocess.Popen._execute_child  # type: ignore[attr-defined]
    signature = inspect.signature(start)
    fork_servers = {program: ForkServer(python) for program, python in _interpreters().items()}
    owner, startup_variables = os.getpid(), _startup_variables(os.environ)

    def start_quickly(process: Any, *arguments: Any) -> None:
        options = signature.bind(process, *arguments).arguments
        options["args"] = _use_script(options["args"])
        environment = dict(os.environ if options["env"] is None else options["env"])
        fork_server = fork_servers.get(options["args"][0]) if _can_fork(options) else None
        if fork_server and os.getpid() == owner and _starts_alike(environment, startup_variables):
            _start(fork_server, process, options, environment)
        else:
            start(process, *arguments)

    subprocess.Popen._execute_child = start_quickly  # type: ignore[attr-defined]


def _interpreters() -> dict[str, str]:
    """Return the Python interpreter of each ``pyetcd`` script that gets a fork server."""
    script = Path(command_under_test()[0])
    is_in_environment = script.name == "pyetcd" and (script.parent.parent / "pyvenv.cfg").exists()
    return ({str(script): str(script.with_name("python"))} if is_in_environment else {}) | {PROGRAM: sys.executable}


def _use_script(argv: Any) -> Any:
    """Replace ``python -m pyetcd.cli.main`` with the equivalent ``pyetcd`` script."""
    is_module = isinstance(argv, list | tuple) and tuple(argv[: len(PYETCD)]) == PYETCD
    return [PROGRAM, *argv[len(PYETCD) :]] if is_module else argv


def _startup_variables(environment: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in environment.items() if name.startswith(_STARTUP_PREFIXES)}


def _starts_alike(environment: Mapping[str, str], expected: dict[str, str]) -> bool:
    if hook := environment.get(STARTUP_HOOK):
        expected = expected | {"PYTHONPATH": hook}
    return _startup_variables(environment) == expected


def _can_fork(options: Mapping[str, Any]) -> bool:
    """Return whether the arguments start a program without any option that the fork server cannot handle."""
    argv = options["args"]
    return (
        isinstance(argv, list | tuple)
        and all(options.get(name, default) == default for name, default in _DEFAULT_OPTIONS.items())
        and sum(map(len, map(str, argv))) < MAX_REQUEST_BYTES // 4
    )


def _start(fork_server: ForkServer, process: Any, options: Mapping[str, Any], environment: dict[str, str]) -> None:
    """Replace ``Popen._execute_child``: create the process, and close the child's ends of the pipes."""
    request = {
        "argv": [os.fspath(word) for word in options["args"]],
        "environment": environment,
        "cwd": os.path.abspath(options["cwd"] or "."),
        "session": options["start_new_session"],
    }
    ends = [options[name] for name in ("p2cread", "p2cwrite", "c2pread", "c2pwrite", "errread", "errwrite")]
    files = [standard if end == -1 else end for standard, end in enumerate((ends[0], ends[3], ends[5]))]
    process.pid = fork_server.start(json.dumps(request).encode(), files)
    process._child_created = True
    process._close_pipe_fds(*ends)


class ForkServer:
    """A client of the fork server. The server starts before the first test, so that no module appears to leak it."""

    def __init__(self, python: str) -> None:
        self._requests = self._launch(python)
        self._lock = Lock()

    def start(self, request: bytes, files: list[int]) -> int:
        """Start a process as a child of the current process, and return its PID."""
        prctl = ctypes.CDLL(None).prctl
        with self._lock:
            requests = self._requests
            prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
            try:
                socket.send_fds(requests, [request], files)
                pid = int(requests.recv(100))
                requests.recv(100)
            finally:
                prctl(_PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)
        return pid

    def _launch(self, python: str) -> socket.socket:
        """Start the fork server, and return the socket for requests."""
        client_socket, server_socket = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        program = [python, "-P", str(Path(__file__).with_name("fork_server.py"))]
        with server_socket:
            self._process = subprocess.Popen(program, stdin=server_socket.fileno(), stdout=subprocess.DEVNULL)
        return client_socket
