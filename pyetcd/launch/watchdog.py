"""A program that ends the temporary processes of its owner when the owner exits, even after SIGKILL.

The owner (temporary_process.py) writes JSON lines ``[process ID, directory, mark]`` to this program's standard input,
with null for each missing value. The pipe closes when the owner exits. The owner can be killed before it learns the ID
of a new process, so it first sends a unique mark, which it also puts in the environment of that process.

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
MARK_VARIABLE = "PYETCD_PROCESS_MARK"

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


def find_marked(marks: set[str]) -> set[Process]:
    """Return the processes that have one of the marks. Systems without /proc have none."""
    wanted, found = {f"{MARK_VARIABLE}={mark}".encode() for mark in marks}, set[Process]()
    deadline = time.monotonic() + GRACE_SECONDS
    while wanted and not found and time.monotonic() < deadline:
        time.sleep(0.02)  # A new process closes the owner's pipe before it has its own environment.
        for process in running():
            with suppress(OSError), open(f"/proc/{process[0]}/environ", "rb") as file:
                if wanted.intersection(file.read().split(b"\0")):
                    found.add(process)
    return found


def wait_for_owner(owner: set[Process]) -> None:
    """Wait until the owner has exited completely. Its pipe closes earlier, and also closes if it calls exec.

    If a process is paused when the owner's exit orphans its process group, the kernel sends SIGHUP. That would end a
    wrapper before its descendants are known.
    """
    deadline = time.monotonic() + GRACE_SECONDS
    while any(each in running(each[0]) for each in owner) and time.monotonic() < deadline:
        time.sleep(0.005)


def main() -> None:
    signal.signal(signal.SIGTERM, signal.SIG_IGN)  # A service manager sends SIGTERM to every process.
    owner = set(running(os.getppid()))
    if os.fork():  # The owner must not be left with a child that it cannot wait for.
        os._exit(0)
    processes, directories, starting = set[Process](), set[str](), set[str]()
    for line in sys.stdin:
        pid, directory, mark = json.loads(line)
        if pid:
            processes.update(running(pid))
        starting ^= {mark} if mark else set()  # A mark is sent before and after the start.
        if directory:
            directories.add(directory)
    wait_for_owner(owner)
    end(processes)
    end(find_marked(starting))
    for directory in directories:
        shutil.rmtree(directory, ignore_errors=True)


if __name__ == "__main__":
    main()
