"""Makes the server look like etcd in the process list when it is started through a link named ``etcd``.

Existing scripts look for the server with ``pgrep -x etcd`` or ``pgrep -f ^etcd``. Those commands would not find pyetcd
otherwise, because the command line of a Python program begins with the interpreter.

The container image includes the link. pip does not install the link, because the link would shadow an upstream ``etcd``
executable in PATH.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import suppress

from pyetcd.command_line.redact_args import without_secrets

NAME = "etcd"


def is_etcd_alias(program: str) -> bool:
    """Return whether the server was started under the name ``etcd``. ``program`` is the path in ``argv[0]``."""
    return os.path.basename(program) == NAME


def show_as_etcd(arguments: Sequence[str]) -> None:
    """Replace the command line that ``ps`` shows with ``etcd`` and the redacted arguments."""
    from setproctitle import setproctitle, setthreadtitle

    shown = [os.fsencode(each).decode(errors="replace") for each in (NAME, *without_secrets(arguments))]
    os.environ["SPT_NOENV"] = "1"  # Otherwise, the title would erase /proc/PID/environ.
    setproctitle(" ".join(shown))
    del os.environ["SPT_NOENV"]
    setthreadtitle(NAME)  # setproctitle() has set the process name to the first 15 characters of the title.
    with suppress(OSError, IndexError):  # Without Linux's /proc, the title remains one argument.
        _separate_arguments([each.encode() for each in shown])


def _separate_arguments(arguments: Sequence[bytes]) -> None:
    """Put NUL bytes between the arguments in /proc/PID/cmdline, because setproctitle can write only one string."""
    with open("/proc/self/stat", "rb") as stat:
        start = int(stat.read().rpartition(b")")[2].split()[45])  # arg_start, field 48 in proc_pid_stat(5)
    title = b" ".join(arguments)
    with open("/proc/self/mem", "r+b", buffering=0) as memory:
        if os.pread(memory.fileno(), len(title), start) == title:
            os.pwrite(memory.fileno(), b"\0".join(arguments), start)
