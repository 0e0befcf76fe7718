"""Measure the CPU time and memory of a process tree through /proc, and the other load on the machine."""

from __future__ import annotations

import os
import platform
import time
from contextlib import suppress
from pathlib import Path

TICKS = os.sysconf("SC_CLK_TCK")
PAGE = os.sysconf("SC_PAGE_SIZE")


def _fields(pid: int) -> list[str]:
    """Return the fields of /proc/PID/stat after the command name.

    Index 1 is the parent's PID, 11 to 14 are CPU ticks, and 21 is the number of resident pages.
    """
    return Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()


def tree(pid: int) -> list[int]:
    """Return ``pid`` and the PIDs of all its running descendants."""
    parents: dict[int, int] = {}
    for entry in os.listdir("/proc"):
        if entry.isdigit():
            try:
                parents[int(entry)] = int(_fields(int(entry))[1])
            except OSError:  # the process has exited
                continue
    found = [pid]
    for parent in found:
        found += [child for child, its_parent in parents.items() if its_parent == parent]
    return found


def cpu_seconds(pid: int) -> float:
    """Return the user and system time of a process tree, including children that have exited and been reaped."""
    seconds = 0.0
    for member in tree(pid):
        with suppress(OSError):
            seconds += time.clock_gettime(_cpu_clock(member)) + sum(map(int, _fields(member)[13:15])) / TICKS
    return seconds


def _cpu_clock(pid: int) -> int:
    """Return the ID of a process's CPU clock, as clock_getcpuclockid does.

    This clock counts nanoseconds. The ticks in /proc are too coarse, because one tick is 8% of the shortest run.
    """
    return ~pid << 3 | 2


def rss_bytes(pid: int) -> int:
    total = 0
    for member in tree(pid):
        try:
            total += int(_fields(member)[21]) * PAGE
        except OSError:
            continue
    return total


def anonymous_bytes(pid: int) -> int:
    """Return the resident memory without file pages, which the kernel can reclaim. etcd maps its whole database."""
    total = 0
    for member in tree(pid):
        with suppress(OSError):
            _, resident, shared, *_ = map(int, Path(f"/proc/{member}/statm").read_text().split())
            total += (resident - shared) * PAGE
    return total


def machine_cpu_seconds() -> float:
    """Return the total busy time of all CPUs since boot."""
    fields = Path("/proc/stat").read_text().splitlines()[0].split()[1:]
    user, nice, system, _idle, _iowait, irq, softirq, *_ = map(int, fields)
    return (user + nice + system + irq + softirq) / TICKS


def settle(*pids: int, limit: float = 15.0) -> None:
    """Wait until deferred work such as a flush has finished, which means less than 5% CPU usage for 0.4 s."""
    deadline = time.monotonic() + limit
    while time.monotonic() < deadline:
        before = [cpu_seconds(pid) for pid in pids]
        time.sleep(0.4)
        if all(cpu_seconds(pid) - seconds <= 0.02 for pid, seconds in zip(pids, before, strict=True)):
            return


def wait_for_idle_machine(limit: float, share: float = 0.2) -> None:
    """Wait at most ``limit`` seconds until the machine uses less than ``share`` of one CPU for a second."""
    deadline = time.monotonic() + limit
    while time.monotonic() < deadline:
        before = machine_cpu_seconds()
        time.sleep(1)
        if machine_cpu_seconds() - before < share:
            return


class Meter:
    """Measures the CPU time of a server, or of all members of a cluster, including the work that they defer."""

    def __init__(self, *pids: int) -> None:
        self.pids = pids
        self.before = sum(map(cpu_seconds, pids))

    def stop(self) -> float:
        settle(*self.pids)
        return sum(map(cpu_seconds, self.pids)) - self.before


def machine() -> str:
    """Describe the machine's hardware and software in one line."""
    cpu = next(
        (
            line.split(":", 1)[1].strip()
            for line in Path("/proc/cpuinfo").read_text().splitlines()
            if "model name" in line
        ),
        platform.machine(),
    )
    memory = int(Path("/proc/meminfo").read_text().split()[1]) / 2**20
    system = f"Linux, Python {platform.python_version()}"
    return f"{os.cpu_count()} CPUs ({cpu}), {memory:.0f} GiB, {system}"
