"""Starts ``pyetcd`` processes with 0.05 s of CPU instead of 0.4 s. The tests start more than a thousand processes.

A fork server (fork_server.py) imports the modules once, and forks for each start. The new process is an ordinary child
of the test process, with its own PID, signal handlers, files and exit status.

Other programs start normally, and so does ``pyetcd`` with different Python environment variables. If
``PYETCD_UNDER_TEST`` is set, every process starts normally.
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
from tests.fork_server import LARGEST_REQUEST

PROGRAM = str(Path(sys.executable).parent / "pyetcd")
_TAKE_ORPHANS = 36  # PR_SET_CHILD_SUBREAPER of <sys/prctl.h>
_READ_AT_START = ("PYTHON", "LD_", "LC_", "LANG", "TZ")
"""Prefixes of the environment variables that the interpreter and its libraries read only at startup."""
_ORDINARY: Mapping[str, object] = {
    "preexec_fn": None, "pass_fds": (), "close_fds": True, "restore_signals": True, "shell": False, "process_group": -1,
    "executable": None, "gid": None, "gids": None, "uid": None, "umask": -1,
}  # fmt: skip
"""The values that subprocess passes to ``_execute_child`` if the caller sets no special options."""


def install() -> None:
    """Make ``subprocess`` start ``pyetcd`` through the fork server. This function has an effect only on Linux."""
    if sys.platform != "linux" or "PYETCD_UNDER_TEST" in os.environ:
        return
    # _execute_child is the only method in which Popen creates a process.
    start = subprocess.Popen._execute_child  # type: ignore[attr-defined]
    signature = inspect.signature(start)
    preloaded, owner, known = Preloaded(), os.getpid(), _read_at_start(os.environ)

    def start_quickly(process: Any, *arguments: Any) -> None:
        asked = signature.bind(process, *arguments).arguments
        asked["args"] = _by_its_script(asked["args"])
        environment = dict(os.environ if asked["env"] is None else asked["env"])
        if os.getpid() == owner and _is_plain(asked) and _read_at_start(environment) == known:
            _start(preloaded, process, asked, environment)
        else:
            start(process, *arguments)

    subprocess.Popen._execute_child = start_quickly  # type: ignore[attr-defined]


def _by_its_script(words: Any) -> Any:
    """Replace ``python -m pyetcd.cli.main`` with the equivalent ``pyetcd`` script."""
    is_module = isinstance(words, list | tuple) and tuple(words[: len(PYETCD)]) == PYETCD
    return [PROGRAM, *words[len(PYETCD) :]] if is_module else words


def _read_at_start(environment: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in environment.items() if name.startswith(_READ_AT_START)}


def _is_plain(asked: Mapping[str, Any]) -> bool:
    """Return whether the arguments start ``pyetcd`` without any option that the fork server cannot handle."""
    words = asked["args"]
    return (
        isinstance(words, list | tuple)
        and words[0] == PROGRAM
        and all(asked.get(name, usual) == usual for name, usual in _ORDINARY.items())
        and sum(map(len, map(str, words))) < LARGEST_REQUEST // 4
    )


def _start(preloaded: Preloaded, process: Any, asked: Mapping[str, Any], environment: dict[str, str]) -> None:
    """Replace ``Popen._execute_child``: create the process, and close the child's ends of the pipes."""
    request = {
        "words": [os.fspath(word) for word in asked["args"]],
        "environment": environment,
        "folder": os.path.abspath(asked["cwd"] or "."),
        "session": asked["start_new_session"],
    }
    ends = [asked[name] for name in ("p2cread", "p2cwrite", "c2pread", "c2pwrite", "errread", "errwrite")]
    files = [standard if end == -1 else end for standard, end in enumerate((ends[0], ends[3], ends[5]))]
    process.pid = preloaded.start(json.dumps(request).encode(), files)
    process._child_created = True
    process._close_pipe_fds(*ends)


class Preloaded:
    """A client of the fork server. The server starts before the first test, so that no module appears to leak it."""

    def __init__(self) -> None:
        self._requests = self._launch()
        self._one_at_a_time = Lock()

    def start(self, request: bytes, files: list[int]) -> int:
        """Start a process as a child of the current process, and return its PID."""
        take_orphans = ctypes.CDLL(None).prctl
        with self._one_at_a_time:
            requests = self._requests
            take_orphans(_TAKE_ORPHANS, 1, 0, 0, 0)
            try:
                socket.send_fds(requests, [request], files)
                pid = int(requests.recv(100))
                requests.recv(100)
            finally:
                take_orphans(_TAKE_ORPHANS, 0, 0, 0, 0)
        return pid

    def _launch(self) -> socket.socket:
        """Start the fork server, and return the socket for requests."""
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        program = [sys.executable, "-P", str(Path(__file__).with_name("fork_server.py"))]
        with theirs:
            self._process = subprocess.Popen(program, stdin=theirs.fileno(), stdout=subprocess.DEVNULL)
        return ours
