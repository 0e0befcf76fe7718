"""Replaces the database directory with a snapshot from another member, in a way that survives a crash.

The database is in the directory ``rocks``. The replacement has four steps:

1. The snapshot is loaded into a new database in ``rocks.partial``.
2. When the new database is complete and the WAL has a record of the snapshot, ``rocks.partial`` is renamed to
   ``rocks.received``.
3. ``rocks`` is renamed to ``rocks.replaced``, and ``rocks.received`` is renamed to ``rocks``.
4. ``rocks.replaced`` is removed when the last reader of the old database has finished.

After a crash, recover_replacement() completes the replacement if step 2 was done, and otherwise keeps the old database.
"""

from __future__ import annotations

import os
import shutil
from typing import Final

from pyetcd.storage.file_ops import FileOps
from pyetcd.storage.sst_transfer import remove_leftovers

DATABASE_DIR: Final = "rocks"
PARTIAL: Final = "rocks.partial"
RECEIVED: Final = "rocks.received"
REPLACED: Final = "rocks.replaced"


def recover_replacement(directory: str, files: FileOps) -> None:
    """Clean up after an interrupted snapshot transfer or installation. Call this before opening the database.

    If a snapshot was completely received and accepted, finish installing it. Then remove all temporary directories.
    """
    if os.path.isdir(os.path.join(directory, RECEIVED)):
        _replace(directory, files)
    for name in (PARTIAL, REPLACED):
        shutil.rmtree(os.path.join(directory, name), ignore_errors=True)
    remove_leftovers(directory)


def current_database(directory: str) -> str:
    """Return the database directory that the server will use when it next starts.

    Nothing on disk is modified.
    """
    received = os.path.join(directory, RECEIVED)
    return received if os.path.isdir(received) else os.path.join(directory, DATABASE_DIR)


def install_database(directory: str, files: FileOps) -> None:
    """Replace the current database with the new database in ``rocks.partial``, which was loaded from a snapshot.

    The current database may still be open. This function blocks.
    """
    files.sync_directory(os.path.join(directory, PARTIAL))
    files.rename(os.path.join(directory, PARTIAL), os.path.join(directory, RECEIVED))
    files.sync_directory(directory)
    _replace(directory, files)


def remove_replaced(directory: str) -> None:
    """Remove the database that a snapshot has replaced. This function blocks."""
    shutil.rmtree(os.path.join(directory, REPLACED), ignore_errors=True)


def _replace(directory: str, files: FileOps) -> None:
    state, replaced = os.path.join(directory, DATABASE_DIR), os.path.join(directory, REPLACED)
    if os.path.isdir(state):
        remove_replaced(directory)
        files.rename(state, replaced)
    files.rename(os.path.join(directory, RECEIVED), state)
    files.sync_directory(directory)
