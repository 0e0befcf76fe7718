"""Keeps captured traffic from filling the disk that the member needs for its own data."""

from __future__ import annotations

import os
import shutil
from contextlib import suppress
from typing import Final

from pyetcd.operations.config.config import Config

RESERVED_BYTES: Final = 512 << 20
"""The space that stays free for new WAL segments and for the compactions of RocksDB."""
ALMOST_FULL: Final = "the disk that holds the member's data is almost full"


class FreeSpaceCheck:
    """Checks whether writing captured traffic to ``path`` would leave too little disk space for the member.

    ``path`` must be an existing file or directory. The check applies only if ``path`` is on the same file system as the
    member's data directory or WAL directory.
    """

    def __init__(self, config: Config, path: str) -> None:
        self._shared = ""
        for directory in filter(None, (config.data_dir, config.wal_dir)):
            with suppress(OSError):
                if os.stat(directory).st_dev == os.stat(path).st_dev:
                    self._shared = directory

    def has_room(self, size: int = 0) -> bool:
        """Return whether the member would still have enough disk space after ``size`` more bytes are written.

        If the captured traffic is not on the same file system as the member's data, the result is always True and no
        file system is accessed.
        """
        with suppress(OSError):
            return not self._shared or shutil.disk_usage(self._shared).free - size >= RESERVED_BYTES
        return True
