"""Starts temporary processes, which ignore the settings of the user's own server and end with the current process."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from threading import RLock
from typing import Any

from pyetcd.launch.proxies import exceptions
from pyetcd.launch.watchdog import MARK_VARIABLE

_HARMLESS = re.compile(
    r"ETCD_(EXPERIMENTAL_)?("
    r"LOG_LEVEL|LOG_FORMAT|METRICS|ENABLE_PPROF|WARNING_\w+|FEATURE_GATES|COMPAT_RELEASE"
    r"|MAX_\w+|QUOTA_BACKEND_BYTES|SNAPSHOT_COUNT|SNAPSHOT_CATCHUP_ENTRIES|(AUTO_)?COMPACTION_\w+|BACKEND_\w+"
    r"|HEARTBEAT_INTERVAL|ELECTION_TIMEOUT|PRE_VOTE|STRICT_RECONFIG_CHECK|GRPC_KEEPALIVE_\w+"
    r"|WATCH_PROGRESS_NOTIFY_INTERVAL|BCRYPT_COST|AUTH_TOKEN_TTL|UNSAFE_NO_FSYNC|UNSUPPORTED_ARCH"
    r"|BIN|BINARY|IMAGE|VER|VERSION"  # not settings, but common in wrapper scripts
    r")"
)
"""The ETCD_* variables that select no file, address or identity of a member."""


def inherited_environment(command: Sequence[str] = ()) -> dict[str, str]:
    """Return the current environment without the variables that could connect ``command`` to the user's server.

    A variable is also omitted if ``command`` has the corresponding flag, because etcd refuses to start with both.
    """
    flags = (word.lstrip("-").partition("=")[0] for word in map(str, command) if word.startswith("-"))
    # With NOTIFY_SOCKET, a temporary server would tell systemd that the user's service is ready.
    omitted = {"NOTIFY_SOCKET", *(f"ETCD_{flag.upper().replace('-', '_')}" for flag in flags)}
    return {
        name: value
        for name, value in {**os.environ, **exceptions(os.environ)}.items()
        if name not in omitted and (not name.startswith("ETCD_") or _HARMLESS.fullmatch(name))
    }


def start_process(
    command: Sequence[str],
    *,
    env: Mapping[str, str] | None = None,
    temporary_directory: Path | None = None,
    **options: Any,
) -> subprocess.Popen[Any]:
    """Start a process that ends, with its descendants, when the current process exits or is killed.

    Args:
        command: The program and its arguments.
        env: The environment, to which the watchdog's mark is added. The default is ``inherited_environment(command)``.
        temporary_directory: A directory to delete after the current process has exited.
        options: Other arguments for ``subprocess.Popen``.

    Raises:
        OSError: If the process or the watchdog cannot be started.
    """
    mark = os.urandom(16).hex()
    environment = {**(inherited_environment(command) if env is None else env), MARK_VARIABLE: mark}
    WATCHDOG.start()
    WATCHDOG.watch(None, temporary_directory, mark)
    try:
        process = subprocess.Popen(command, env=environment, **options)
    except OSError:
        WATCHDOG.watch(None, None, mark)
        raise
    try:
        WATCHDOG.watch(process.pid, temporary_directory, mark)
    except BaseException:
        with process:
            process.kill()
        raise
    return process


class _Watchdog:
    """The pipe to the current process's watchdog (watchdog.py). The pipe stays open until the process exits."""

    def __init__(self) -> None:
        self._lock = RLock()
        self._pipe = -1
        os.register_at_fork(after_in_child=self._after_fork)

    def start(self) -> None:
        """Start the watchdog unless it has already been started."""
        with self._lock:
            if self._pipe >= 0:
                return
            command = [sys.executable, "-P", "-S", str(Path(__file__).absolute().with_name("watchdog.py"))]
            reading, self._pipe = os.pipe()
            quiet = subprocess.DEVNULL
            try:
                subprocess.run(command, stdin=reading, stdout=quiet, stderr=quiet, cwd="/", start_new_session=True)
            finally:
                os.close(reading)

    def watch(self, pid: int | None, directory: Path | None, mark: str | None = None) -> None:
        line = json.dumps([pid, directory and str(directory.absolute()), mark]).encode() + b"\n"
        with self._lock:
            try:
                os.write(self._pipe, line)
            except BrokenPipeError:  # the watchdog was killed
                self._close()
                self.start()
                os.write(self._pipe, line)

    def _after_fork(self) -> None:
        """Close the forked copy of the pipe, which would hide the parent's exit from the watchdog."""
        self._lock = RLock()
        self._close()

    def _close(self) -> None:
        if self._pipe >= 0:
            os.close(self._pipe)
            self._pipe = -1


WATCHDOG = _Watchdog()
