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
from collections.abc import Iterator
from contextlib import contextmanager, suppress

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
            if fields[0] != "Z" or fields[17] != "1":  # Other threads keep the files of a zombie open.
                found[int(name), fields[19]] = int(fields[1])
    return found


def running_according_to_ps(pid: int) -> dict[Process, int]:
    command = ["/bin/ps", f"-p{pid}" if pid else "-A", "-opid=", "-oppid=", "-ostat=", "-olstart="]
    lines = subprocess.run(command, capture_output=True, text=True).stdout.splitlines()
    rows = (line.strip().split(maxsplit=3) for line in lines)
    return {(int(own), started): int(parent) for own, parent, state, started in rows if not state.startswith("Z")}


def with_descendants(processes: set[Process]) -> list[Process]:
    """Return those of ``processes`` that are still running, and all of their descendants, with parents first."""
    parents = running()
    found: dict[Process, None] = {}
    added = processes & parents.keys()
    for _ in parents:  # The list of processes is not an atomic snapshot, so it could contain a cycle.
        if not added:
            break
        found = dict.fromkeys([*(each for each in found if each not in added), *added])
        ids = {pid for pid, _ in added}
        added = {process for process, parent in parents.items() if parent in ids}
    return list(found)


def end(processes: set[Process]) -> None:
    """End the processes and their descendants. SIGTERM comes first, so that a wrapper can stop its container."""
    for number in (signal.SIGTERM, signal.SIGKILL):
        processes = wait(send(processes, number), GRACE_SECONDS)


def send(processes: set[Process], number: int) -> set[Process]:
    """Send a signal to the processes and their descendants, and return the processes that received the signal."""
    with paused(processes) as found:
        return {process for process in found if _signal(process, number)}


@contextmanager
def paused(processes: set[Process]) -> Iterator[list[Process]]:
    """Pause the processes and their descendants, and yield them. A running wrapper could start a server unnoticed."""
    stopped: list[Process] = []
    found = [each for each in sorted(processes) if each in running(each[0])]
    try:
        while added := [each for each in found if each not in stopped and _signal(each, signal.SIGSTOP)]:
            stopped += added
            found = with_descendants(processes)
        yield found if stopped else with_descendants(processes)
    finally:
        for process in reversed(stopped):
            _signal(process, signal.SIGCONT)


def _signal(process: Process, number: int) -> bool:
    try:
        os.kill(process[0], number)
    except OSError:
        return False
    return True


def wait(processes: set[Process], seconds: float) -> set[Process]:
    """Wait for the processes to exit, and return those that are still running after ``seconds``."""
    deadline = time.monotonic() + seconds
    while any(each in running(each[0]) for each in processes):
        if time.monotonic() >= deadline:
            return processes
        time.sleep(0.02)
        processes = set(with_descendants(processes))
    return set()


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
