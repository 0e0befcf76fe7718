"""HAProxy as a stable address in front of etcd, with a backend that is changed by a reload."""

from __future__ import annotations

import subprocess
from pathlib import Path

from tests.migrate.workload import until
from tests.servers import free_ports

CONFIGURATION = """
global
  hard-stop-after 10s
  stats socket {socket}
defaults
  mode http
  timeout connect 5s
  timeout client 1h
  timeout server 1h
frontend address
  bind {address} proto h2
  default_backend store
backend store
  server one {target} proto h2
"""
GOODBYE_SECONDS = 60.0


class HAProxy:
    """An HTTP/2 proxy. A reload sends GOAWAY, so in-flight requests complete and new requests use a new connection.

    Watches never finish on their own. ``hard-stop-after`` closes them, and their clients resume.
    """

    def __init__(self, program: str, folder: Path, target: str) -> None:
        self.endpoint = f"127.0.0.1:{next(free_ports)}"
        self._program, self._folder = program, folder
        self._starts = 0
        self._process = self._start(target)

    def lead(self, target: str) -> None:
        """Switch to another backend, and wait until all connections to the previous backend are closed."""
        old = self._process
        self._process = self._start(target, "-sf", str(old.pid))
        old.wait(GOODBYE_SECONDS)

    def _start(self, target: str, *flags: str) -> subprocess.Popen[bytes]:
        """Start HAProxy, and wait until it listens."""
        self._folder.mkdir(parents=True, exist_ok=True)
        self._starts += 1
        socket = self._folder / f"{self._starts}.socket"
        configuration = self._folder / f"{self._starts}.cfg"
        configuration.write_text(CONFIGURATION.format(address=self.endpoint, target=target, socket=socket))
        command = [self._program, "-db", "-f", str(configuration), *flags]
        with (self._folder / "log").open("ab") as log:
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        assert until(lambda: socket.exists() or process.poll() is not None) and process.poll() is None
        return process

    def close(self) -> None:
        self._process.kill()
        self._process.wait()
