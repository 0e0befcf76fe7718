"""Become the server, and say once it is ready where it listens, where its data is and what to try (``make serve``).

The log shows errors only, unless ``--log-level`` among the arguments asks for more.
"""

from __future__ import annotations

import os
import shutil
import socket
import sys
import tempfile
from contextlib import suppress
from pathlib import Path

from pyetcd.operations.config.command_line import parse_command_line
from pyetcd.operations.config.load import load_config
from tools import compiled

QUIET = "--log-level=error"
LOOK_SECONDS = 1.0


def main() -> None:
    command = [compiled.server(), QUIET, *sys.argv[1:]]
    # A file, as only Linux has sockets without one; not in TMPDIR, which may be too long for the name of a socket.
    folder = tempfile.mkdtemp(prefix="pyetcd-serve-", dir="/tmp")
    name, server = f"{folder}/ready", os.getpid()
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as ready:
        ready.bind(name)
        if os.fork():
            os.execve(command[0], command, {**os.environ, "NOTIFY_SOCKET": name})
        try:
            is_ready = _hears(ready, server)
        finally:
            shutil.rmtree(folder)
    if is_ready:
        print(greeting(command), flush=True)


def _hears(ready: socket.socket, server: int) -> bool:
    """Wait, beside the server, for its word that it is ready; False when it ends before."""
    ready.settimeout(LOOK_SECONDS)
    with suppress(KeyboardInterrupt):
        while os.getppid() == server:
            with suppress(TimeoutError):
                return bool(ready.recv(64))
    return False


def greeting(command: list[str]) -> str:
    config, _ = load_config(command, parse_command_line(command[1:]), os.environ)
    listens = ", ".join(map(str, config.listen_client_urls))
    faster = "" if compiled.is_current() else "`make compiled` for a third less CPU, "
    return (
        f"pyetcd is ready at   {listens}\n"
        f"its data is in       {Path(config.data_dir or f'{config.name}.etcd').absolute()}\n"
        f"try                  {first_put(str(config.listen_client_urls[0]))}\n"
        f"there is more        {faster}`make cluster` for three members"
    )


def first_put(url: str) -> str:
    """Return a command that stores a key, with the programs of this machine."""
    if shutil.which("etcdctl"):
        return f"etcdctl --endpoints={url} put greeting hello"
    return f"""curl {url}/v3/kv/put -d '{{"key": "Z3JlZXRpbmc=", "value": "aGVsbG8="}}'"""


if __name__ == "__main__":
    main()
