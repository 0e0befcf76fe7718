"""Stall a member's disk by using strace to block each system call that syncs data.

The kernel releases a traced process when strace exits, and strace exits together with the PID namespace of the
fault-injection test. A stall therefore always ends with the test, even after ``kill -9``. A frozen file system, in
contrast, would stay frozen.
"""

from __future__ import annotations

import os
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from .namespaces import has_private_namespace
from .system_commands import UnsupportedHost

SYNC_CALLS = "fsync,fdatasync,pwritev2"
"""pwritev2 is included because it writes and syncs in one call with RWF_DSYNC."""
LONGEST_MICROSECONDS = 600_000_000


def check_stall_support() -> None:
    """Raise UnsupportedHost unless this machine allows the test to stall the disk writes of its own processes."""
    if not has_private_namespace("mounts"):
        raise UnsupportedHost("Linux namespaces are not available")
    with subprocess.Popen(["sleep", "60"], process_group=0) as sleeper:
        try:
            with stalled_syncs(sleeper.pid):
                pass
        finally:
            sleeper.kill()


@contextmanager
def stalled_syncs(group: int) -> Iterator[None]:
    """Make disk sync calls hang in the process group ``group`` for the duration of the ``with`` block.

    The test must have started that process group. Raises UnsupportedHost if strace is not installed or cannot attach to
    the processes.
    """
    assert has_private_namespace("mounts"), (
        "refusing to attach strace outside a private PID namespace, because strace could stall unrelated processes"
    )
    processes = [int(path.name) for path in Path("/proc").glob("[0-9]*") if _group_of(int(path.name)) == group]
    inject = f"inject={SYNC_CALLS}:delay_enter={LONGEST_MICROSECONDS}"
    command = ["strace", "-f", "-qq", "-o", os.devnull, "-e", f"trace={SYNC_CALLS}", "-e", inject]
    try:
        tracer = subprocess.Popen([*command, *(f"-p{pid}" for pid in processes)], stderr=subprocess.DEVNULL)
    except FileNotFoundError:
        raise UnsupportedHost("strace is not installed") from None
    try:
        while any(map(_has_untraced_thread, processes)):
            if tracer.poll() is not None:
                raise UnsupportedHost(f"strace could not attach to process group {group}")
            time.sleep(0.005)
        yield
    finally:
        tracer.kill()
        tracer.wait()


def _group_of(pid: int) -> int:
    with suppress(OSError):
        return os.getpgid(pid)
    return 0


def _has_untraced_thread(pid: int) -> bool:
    with suppress(OSError):  # the process has exited
        for thread in os.listdir(f"/proc/{pid}/task"):
            with suppress(OSError):
                status = Path(f"/proc/{pid}/task/{thread}/status").read_text()
                if "TracerPid:\t0\n" in status and "State:\tZ" not in status:
                    return True
    return False
