"""A process that cleans up after a replay, even if the replay is killed with SIGKILL.

The cleanup process creates a process group, in which the server under test also runs. The cleanup process reads from a
pipe that the replay holds open. When the replay ends for any reason, the pipe closes. The cleanup process then deletes
the replay's directory, which can contain secrets, and kills the process group.

The watchdog of temporary processes is not enough. It misses a server whose wrapper script has already exited, and that
server would keep serving the recorded data.
"""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from pyetcd.launch.python_subprocess import python_module

DELETE_ATTEMPTS = 20


class Workspace(NamedTuple):
    """The private temporary directory of a replay, and the process group of the replay's subprocesses."""

    directory: Path
    process_group: int


@contextmanager
def workspace() -> Iterator[Workspace]:
    """Create a temporary directory and a process group for a replay.

    When the ``with`` block exits, the directory is deleted and all processes in the group are killed.

    Raises OSError if the directory cannot be created or the cleanup process cannot be started.
    """
    with (
        tempfile.TemporaryDirectory(prefix="pyetcd-replay-", ignore_cleanup_errors=True) as directory,
        subprocess.Popen([*python_module(__name__), directory], stdin=subprocess.PIPE, process_group=0) as cleanup,
    ):
        yield Workspace(Path(directory), cleanup.pid)


def _clean_up(directory: str) -> None:
    signal.signal(signal.SIGTERM, signal.SIG_IGN)  # A service manager sends SIGTERM to every process.
    sys.stdin.buffer.read()
    for _ in range(DELETE_ATTEMPTS):  # A server that is still running can create more files.
        shutil.rmtree(directory, ignore_errors=True)
        if not os.path.exists(directory):
            break
    os.killpg(os.getpid(), signal.SIGKILL)


if __name__ == "__main__":
    _clean_up(sys.argv[1])
