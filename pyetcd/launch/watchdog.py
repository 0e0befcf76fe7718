"""A program that ends the temporary processes of its owner when the owner exits, even after SIGKILL.

The owner (temporary_process.py) writes one JSON line ``[process ID, directory or null]`` for each process to this
program's standard input. The pipe closes when the owner exits.

Linux's PR_SET_PDEATHSIG is no alternative. Its signal arrives when the thread that started the process ends, and does
not reach a server that a wrapper script has started.

The program runs without site-packages, so it may import only the standard library.
"""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import sys
import time
from contextlib import suppress

GRACE_SECONDS = 2.0

Process = tuple[int, str]
"""A process ID and a start time. The start time distinguishes a process from a later process with the same ID."""


def running(pid: int = 0) -> dict[Process, int]:
    """Return the parent ID of every running process, or only of the process ``pid``."""
    if sys.platform != "linux" or not os.path.exists("/proc/self"):
        return running_according_to_ps(pid)
    if os.readlink("/proc/self") != str(os.getpid()):  # /proc shows the IDs of another PID namespace
        return {}
    found = {}
    for name in [str(pid)] if pid else [name for name in os.listdir("/proc") if name.isdecimal()]:
        with suppress(OSError, IndexError), open(f"/proc/{name}/stat", "rb") as file:
            fields = file.read().rpartition(b")")[2].decode().split()
            if fields[0] != "Z":
                found[int(name), fields[19]] = int(fields[1])
    return found


def running_according_to_ps(pid: int) -> dict[Process, int]:
    command = ["/bin/ps", f"-p{pid}" if pid else "-A", "-opid=", "-oppid=", "-ostat=", "-olstart="]
    lines = subprocess.run(command, capture_output=True, text=True).stdout.splitlines()
    rows = (line.strip().split(maxsplit=3) for line in lines)
    return {(int(own), started): int(parent) for own, parent, state, started in rows if not state.startswith("Z")}


def with_descendants(processes: set[Process]) -> set[Process]:
    """Return those of ``processes`` that are still running, and all of their descendants."""
    parents = running()
    found = added = processes & parents.keys()
    while added:
        ids = {pid for pid, _ in added}
        added = {process for process, parent in parents.items() if parent in ids} - found
        found = found | added
    return found


def end(processes: set[Process]) -> None:
    """End the processes and their descendants. SIGTERM comes first, so that a wrapper can stop its container."""
    for number in (signal.SIGTERM, signal.SIGKILL):
        processes = with_descendants(processes)
        for pid, _ in processes:
            with suppress(OSError):
                os.kill(pid, number)
        deadline = time.monotonic() + GRACE_SECONDS
        while processes and time.monotonic() < deadline:
            time.sleep(0.05)
            processes = with_descendants(processes)


def main() -> None:
    signal.signal(signal.SIGTERM, signal.SIG_IGN)  # A service manager sends SIGTERM to every process.
    if os.fork():  # The owner must not be left with a child that it cannot wait for.
        os._exit(0)
    processes, directories = set[Process](), set[str]()
    for line in sys.stdin:
        pid, directory = json.loads(line)
        processes.update(running(pid))
        if directory:
            directories.add(directory)
    end(processes)
    for directory in directories:
        shutil.rmtree(directory, ignore_errors=True)


if __name__ == "__main__":
    main()
