"""Restarts the ``pyetcd`` command after a full disk, with the same process ID.

Exiting would not be enough, because there may be no supervisor, and systemd gives up after a few failed starts.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable

from pyetcd.operations.config.config import Config
from pyetcd.operations.config.raw_flag_values import FatalExit
from pyetcd.operations.logs import messages
from pyetcd.operations.logs.logger import Logger
from pyetcd.storage.free_space import START_BYTES, has_space_to_start, wal_space_needed

VARIABLE = "PYETCD_RESTARTED"
"""Passes the space that the WAL and the database need, and the data directory, to the new program."""
POLL_SECONDS = 1.0
SETTLED_SECONDS = 60.0
MAX_FLUSH_BYTES = 128 << 20
"""If the disk fills again within SETTLED_SECONDS, the next restart waits for twice the space, up to this much more."""


class Restarter:
    """Both ends of a restart.

    Args:
        execute: Replaces this program with the same command.
        is_possible: Returns whether that command would serve the member's data again.
    """

    def __init__(self, execute: Callable[[], object], is_possible: Callable[[], bool] = lambda: True) -> None:
        self._execute = execute
        self.is_possible = is_possible
        wal_bytes, _, rest = os.environ.pop(VARIABLE, "").partition(":")
        flush_bytes, _, self._data_dir = rest.partition(":")
        self._wal_bytes = int(wal_bytes) if wal_bytes.isdecimal() else 0
        self._flush_bytes = int(flush_bytes) if flush_bytes.isdecimal() else 0
        self._resumed_at: float | None = None

    @property
    def has_restarted(self) -> bool:
        return bool(self._data_dir)

    def restart(self, config: Config, log: Logger, error: BaseException) -> None:
        """Restart the command because of ``error``. This method returns only if that is impossible."""
        if not self.is_possible():
            return
        is_repeated = self._resumed_at is not None and time.monotonic() < self._resumed_at + SETTLED_SECONDS
        flush_bytes = min(2 * self._flush_bytes + START_BYTES, MAX_FLUSH_BYTES) if is_repeated else 0
        os.environ[VARIABLE] = f"{wal_space_needed(error)}:{flush_bytes}:{config.data_dir}"
        log.flush()
        try:
            self._execute()
        except OSError as problem:
            log.fatal("cannot restart the server. Free disk space, and start the server again", error=str(problem))

    def resume(self, config: Config, log: Logger) -> Config:
        """After a restart, wait for disk space. Return the configuration to start with."""
        if not self.has_restarted:
            return config
        if config.data_dir != self._data_dir:
            problem = (
                f"cannot restart after a full disk, because the configuration now names the data directory "
                f"{config.data_dir} instead of {self._data_dir}. Check --config-file, and start the server again"
            )
            log.fatal(messages.START_FAILED, error=problem)
            raise FatalExit("", reason=problem)
        if not self._has_space(config):
            log.warn(
                "the disk is full; the member starts as soon as there is enough free space",
                {"data-dir": config.data_dir, "needed-bytes": START_BYTES + self._wal_bytes + self._flush_bytes},
            )
        time.sleep(POLL_SECONDS)  # limits the rate of restarts on a disk that has space but rejects writes
        while not self._has_space(config):
            time.sleep(POLL_SECONDS)
        self._resumed_at = time.monotonic()
        # Members may have been added since the first start, and the flag would remove them.
        return config._replace(force_new_cluster=False)

    def _has_space(self, config: Config) -> bool:
        return has_space_to_start(config.data_dir, config.wal_dir, self._wal_bytes, self._flush_bytes)
