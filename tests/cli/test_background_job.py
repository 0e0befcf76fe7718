"""A command redraws the terminal only while it is the foreground job."""

import os
import pty
import subprocess
import sys
from contextlib import suppress

import pytest

JOB = """
import fcntl, os, sys, termios
from rich.progress import track
from pyetcd.cli.backup.logger import PlainLog
from pyetcd.command_line.console import ForegroundConsole

fcntl.ioctl(2, termios.TIOCSCTTY, 0)
console = ForegroundConsole(stderr=True)
if os.fork():
    sys.exit(os.waitstatus_to_exitcode(os.wait()[1]))
if sys.argv[1] == "background":
    os.setpgid(0, 0)
PlainLog().info("started")
list(track(range(2), console=console, transient=True))
"""


@pytest.mark.parametrize("place", ["foreground", "background"])
def test_log_and_progress_bar_erase_lines_only_in_the_foreground(place):
    screen, terminal = pty.openpty()
    command, output = [sys.executable, "-c", JOB, place], b""
    with subprocess.Popen(command, stderr=terminal, start_new_session=True, env={**os.environ, "TERM": "xterm"}) as job:
        os.close(terminal)
        with suppress(OSError):  # Linux reports the end of a terminal as an error.
            while data := os.read(screen, 4096):
                output += data
    os.close(screen)
    assert job.returncode == 0 and b"started" in output
    assert [code in output for code in (b"\x1b[K", b"\x1b[2K", b"\x1b")] == [place == "foreground"] * 3
