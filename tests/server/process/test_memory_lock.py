"""--memory-mlock locks memory as reported by the kernel, or fails with an error if locking is not permitted."""

from __future__ import annotations

import resource
import subprocess
import sys
from pathlib import Path

import pytest

from tests.server.history import Client
from tests.servers import Server, command_under_test


def locked_kilobytes(pid: int) -> int:
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("VmLck:"))


@pytest.mark.skipif(not Path("/proc/self/status").exists(), reason="needs /proc")
def test_memory_mlock_flag_locks_the_process_memory(tmp_path: Path) -> None:
    server = Server(command_under_test(), tmp_path, ("--memory-mlock",))
    limit, _ = resource.getrlimit(resource.RLIMIT_MEMLOCK)
    if limit != resource.RLIM_INFINITY and subprocess.run(["id", "-u"], capture_output=True).stdout != b"0\n":
        pytest.skip("this user is not permitted to lock memory")
    try:
        server.start()
        assert locked_kilobytes(server.pid) > 20_000
        with Client(server) as call:
            call.put("a", "b")
    finally:
        server.stop()


def test_error_for_a_denied_memory_lock_mentions_the_memory_mlock_flag() -> None:
    """The process is unprivileged, and its RLIMIT_MEMLOCK is 0."""
    script = (
        "import ctypes, os, resource\n"  # The unprivileged user may be unable to read the standard library.
        "from pyetcd.server.process.os_setup import lock_memory\n"
        "resource.setrlimit(resource.RLIMIT_MEMLOCK, (0, 0))\n"
        "if os.geteuid() == 0: os.setuid(65534)\n"
        "try: lock_memory()\n"
        "except OSError as error: print(error)\n"
    )
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True)
    assert "--memory-mlock: cannot lock the server's memory: " in done.stdout, done.stderr
