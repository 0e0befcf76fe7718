"""A process that has imported what a server needs, and forks for each request from its standard input.

fast_start.py sends them, and says what for.
"""

from __future__ import annotations

import gc
import json
import os
import signal
import socket
import sys
from contextlib import suppress
from importlib import import_module
from typing import Any

MODULES = (
    "uvloop", "pyetcd.cli.serve", "pyetcd.operations.config.load", "pyetcd.server.process.serve",
    "pyetcd.consensus.raft.cluster_engine", "pyetcd.server.peers.peers",
    "pyetcd.cli.migrate.command", "pyetcd.cli.migrate.config", "pyetcd.migrate.migration",
)  # fmt: skip
LARGEST_REQUEST = 100_000
"""Bytes; Linux takes twice as much in one datagram."""


def import_all() -> None:
    """Import what ``pyetcd`` does until it serves, alone, among others, and as the mirror of a migration."""
    gc.disable()
    from pyetcd.server.process.unused_libraries import leave_out_unused_libraries

    leave_out_unused_libraries()
    for name in MODULES:
        with suppress(ImportError):  # the engine may not be compiled
            import_module(name)
    gc.freeze()
    gc.enable()


def new_process(requests: socket.socket) -> None:
    """Return once for each request, each time in a new process; the present one ends with its requests.

    A process between the two ends at once: so the new one gets another parent, that of the tests.
    """
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C is for the tests, whose end is the end of the requests
    while True:
        data, files, _, _ = socket.recv_fds(requests, LARGEST_REQUEST, 3)
        if not data:
            sys.exit()
        between = os.fork()
        if not between:
            if pid := os.fork():
                requests.send(b"%d" % pid)
                os._exit(0)
            requests.close()
            signal.signal(signal.SIGINT, signal.default_int_handler)
            return become(json.loads(data), files)
        os.waitpid(between, 0)
        for file in files:
            os.close(file)
        requests.send(b"its parent has ended")


def become(request: dict[str, Any], files: list[int]) -> None:
    """Take what a parent gives: arguments, environment, folder, session, and the three standard files."""
    for number, file in enumerate(files):
        os.dup2(file, number)
        os.close(file)
    if request["session"]:
        os.setsid()
    os.chdir(request["folder"])
    os.environ.clear()
    os.environ.update(request["environment"])
    sys.argv[:] = request["words"]
    sys.orig_argv[:] = [sys.executable, *sys.argv]
    sys.path.insert(0, os.path.dirname(sys.argv[0]))


if __name__ == "__main__":
    import_all()
    new_process(socket.socket(fileno=os.dup(0)))
    from pyetcd.cli.main import main

    sys.exit(main())
