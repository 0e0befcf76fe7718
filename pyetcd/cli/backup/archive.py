"""Where the archive is that a command of ``pyetcd backup`` was given."""

from __future__ import annotations

import argparse
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pyetcd.backup.storage.storage import Storage


def storage_of(given: argparse.Namespace) -> Storage:
    """Return the place of the archive that the command line names."""
    return storage_at(given.archive)


def storage_at(archive: str) -> Storage:
    """Return the place with this name."""
    from pyetcd.backup.storage.folder import Folder

    return Folder(Path(archive))
