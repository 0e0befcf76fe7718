"""Start upstream etcd or the server under test for a client compatibility test.

Both servers get the same member name and the same URLs, so that they report the same cluster ID and member ID.
"""

from __future__ import annotations

import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from pyetcd.launch.etcd_process import LOCALHOST, EtcdProcess
from pyetcd.launch.split_command_line import split_command

from .result_types import NotRun, Target


@contextmanager
def running_server(name: str, command: str, tools: Path, flags: Sequence[str] = ()) -> Iterator[Target]:
    """Start a new server with ``command``, and yield a Target that describes the server.

    When the ``with`` block exits, the function stops the server, and deletes its data and its scratch directory.

    Raises NotReady if the server cannot be started, exits during startup, or is not ready in time.
    """
    with tempfile.TemporaryDirectory(prefix=f"compat-{name}-", ignore_cleanup_errors=True) as directory:
        server = EtcdProcess(command, Path(directory), flags, advertised=LOCALHOST)
        scratch = Path(directory) / "scratch"
        scratch.mkdir()
        try:
            server.start()
            yield Target(name, server.endpoint, server.restart, scratch, command, tools)
        finally:
            server.stop()


def read_version(command: str) -> str:
    """Return the version that a server command reports.

    Raises NotRun if ``command --version`` cannot be run, takes more than 60 seconds, or does not begin its output with
    "etcd Version: ".
    """
    try:
        result = subprocess.run([*split_command(command), "--version"], capture_output=True, text=True, timeout=60)
    except (OSError, ValueError, subprocess.TimeoutExpired) as error:
        raise NotRun(f"cannot run {command}: {error}") from None
    first = result.stdout.partition("\n")[0]
    if not first.startswith("etcd Version: "):
        raise NotRun(f"{command} --version printed {first!r}; expected a line that starts with 'etcd Version:'")
    return first.removeprefix("etcd Version: ")
