"""Starts of ``pyetcd`` that take 0.05 s of CPU instead of 0.4: the tests make more than a thousand.

What they save is the import of its modules: a process that has them forks for each start (fork_server.py).  The new
process is a child of the test's like any other, with a number, signals, files and an exit status of its own.  Other
programs, and starts with another environment for Python, are ordinary ones; with ``PYETCD_UNDER_TEST``, as in CI, all
are.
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
"""How the variables begin that an interpreter and its libraries read only once."""
_ORDINARY: Mapping[str, object] = {
    "preexec_fn": None, "pass_fds": (), "close_fds": True, "restore_signals": True, "shell": False, "process_group": -1,
    "executable": None, "gid": None, "gids": None, "uid": None, "umask": -1,
}  # fmt: skip
"""What subprocess hands on for a start that asks for nothing special."""


def install() -> None:
    """Have ``subprocess`` start ``pyetcd`` like this from now on, where the system can."""
    if sys.platform != "linux" or "PYETCD_UNDER_TEST" in os.environ:
        return
    start = subprocess.Popen._execute_child  # type: ignore[attr-defined]  # the only place where it makes a process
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
    """Take ``python -m pyetcd.cli.main`` for the program, which it is."""
    is_module = isinstance(words, list | tuple) and tuple(words[: len(PYETCD)]) == PYETCD
    return [PROGRAM, *words[len(PYETCD) :]] if is_module else words


def _read_at_start(environment: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in environment.items() if name.startswith(_READ_AT_START)}


def _is_plain(asked: Mapping[str, Any]) -> bool:
    """Tell whether ``pyetcd`` is to be started, with nothing special about it."""
    words = asked["args"]
    return (
        isinstance(words, list | tuple)
        and words[0] == PROGRAM
        and all(asked.get(name, usual) == usual for name, usual in _ORDINARY.items())
        and sum(map(len, map(str, words))) < LARGEST_REQUEST // 4
    )


def _start(preloaded: Preloaded, process: Any, asked: Mapping[str, Any], environment: dict[str, str]) -> None:
    """Do for a Popen what its own method does: make the process, and close what is the other side's."""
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
    """The process that forks.  It starts before the first test, so that no test module appears to leak it."""

    def __init__(self) -> None:
        self._requests = self._launch()
        self._one_at_a_time = Lock()

    def start(self, request: bytes, files: list[int]) -> int:
        """Return the number of the new process, whose parent is this one."""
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
        """Return where it takes requests."""
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        program = [sys.executable, "-P", str(Path(__file__).with_name("fork_server.py"))]
        with theirs:
            self._process = subprocess.Popen(program, stdin=theirs.fileno(), stdout=subprocess.DEVNULL)
        return ours
