"""Tells a lack of resources or permissions from corruption, which RocksDB reports in the same way."""

from __future__ import annotations

import errno
import os
from typing import Final

_NAMES: Final = ("EACCES", "EPERM", "EMFILE", "ENFILE", "ENOMEM", "ENOSPC", "EDQUOT", "EROFS")


def is_environment_error(error: object) -> bool:
    """RocksDB reports the errors of system calls only as text."""
    return any(os.strerror(getattr(errno, name)) in str(error) for name in _NAMES)
