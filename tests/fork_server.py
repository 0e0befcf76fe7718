"""A process that imports the server's modules once, and forks for each request on its standard input.

fast_start.py sends the requests and explains the purpose.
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
    "pyetcd.cli.migrate.command", "pyetcd.cli.migrate.control_commands", "pyetcd.cli.migrate.start",
    "pyetcd.cli.migrate.move", "pyetcd.cli.migrate.replace", "pyetcd.cli.snapshot", "pyetcd.cli.check_data_dir",
    "pyetcd.cli.backup.command", "pyetcd.cli.backup.run", "pyetcd.cli.backup.serve",
    "pyetcd.cli.backup.partial_recovery", "pyetcd.compat.cli",
)  # fmt: skip
STARTUP_HOOK = "TEST_STARTUP_HOOK"
"""If this variable equals PYTHONPATH, that directory has only a sitecustomize.py, which can also run after the fork."""
MAX_REQUEST_BYTES = 100_000
"""The maximum size of a request, in bytes. Linux accepts twice as much in one datagram."""


def import_all() -> None:
    """Import the modules of the server and of the commands that the tests run often."""
    gc.disable()
    from pyetcd.server.process.unused_libraries import leave_out_unused_libraries

    leave_out_unused_libraries()
    for name in MODULES:
        with suppress(ImportError):  # The Raft extension may not be built.
            import_module(name)
    gc.freeze()
    gc.enable()


def fork_per_request(requests: socket.socket) -> None:
    """Fork for each request, and return in the new process. The fork server exits when the socket closes.

    An intermediate process exits immediately, so that the test process adopts the new process as its child.
    """
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C stops the tests, which then close the socket.
    while True:
        data, files, _, _ = socket.recv_fds(requests, MAX_REQUEST_BYTES, 3)
        if not data:
            sys.exit()
        intermediate_pid = os.fork()
        if not intermediate_pid:
            if pid := os.fork():
                requests.send(b"%d" % pid)
                os._exit(0)
            requests.close()
            signal.signal(signal.SIGINT, signal.default_int_handler)
            return configure_process(json.loads(data), files)
        os.waitpid(intermediate_pid, 0)
        for file in files:
            os.close(file)
        requests.send(b"its parent has ended")


def configure_process(request: dict[str, Any], files: list[int]) -> None:
    """Apply the request's arguments, environment, working directory and session, and the three standard streams."""
    for number, file in enumerate(files):
        os.dup2(file, number)
        os.close(file)
    if request["session"]:
        os.setsid()
    os.chdir(request["cwd"])
    os.environ.clear()
    os.environ.update(request["environment"])
    sys.argv[:] = request["argv"]
    sys.orig_argv[:] = [sys.executable, *sys.argv]
    sys.path.insert(0, os.path.dirname(sys.argv[0]))
    if hook := os.environ.get(STARTUP_HOOK):
        sys.path.insert(1, hook)
        sys.modules.pop("sitecustomize", None)
        import_module("sitecustomize")


if __name__ == "__main__":
    import_all()
    fork_per_request(socket.socket(fileno=os.dup(0)))
    from pyetcd.cli.main import main

    sys.exit(main())
