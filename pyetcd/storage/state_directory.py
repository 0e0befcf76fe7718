"""The directory of the state, and how a snapshot from another member replaces it.

    rocks.partial   is the received state while it is being loaded
    rocks.received  is the received state once it is complete and the WAL has its snapshot record
    rocks.replaced  is the previous state, until its last reader has finished

A crash at any point leaves exactly one valid state, which settle() finds at the next start.
"""

from __future__ import annotations

import os
import shutil
from typing import Final

from pyetcd.storage.file_ops import Files
from pyetcd.storage.sst_transfer import remove_leftovers

STATE: Final = "rocks"
PARTIAL: Final = "rocks.partial"
RECEIVED: Final = "rocks.received"
REPLACED: Final = "rocks.replaced"


def settle(folder: str, files: Files) -> None:
    """Finish an interrupted replacement and remove its leftovers. Call this before opening the database."""
    if os.path.isdir(os.path.join(folder, RECEIVED)):
        _replace(folder, files)
    for name in (PARTIAL, REPLACED):
        shutil.rmtree(os.path.join(folder, name), ignore_errors=True)
    remove_leftovers(folder)


def current_state(folder: str) -> str:
    """Return the directory of the state that the next start will use, without changing anything."""
    received = os.path.join(folder, RECEIVED)
    return received if os.path.isdir(received) else os.path.join(folder, STATE)


def accept(folder: str, files: Files) -> None:
    """Replace the state, which may still be open, with the loaded state.  This blocks."""
    files.sync_directory(os.path.join(folder, PARTIAL))
    files.rename(os.path.join(folder, PARTIAL), os.path.join(folder, RECEIVED))
    files.sync_directory(folder)
    _replace(folder, files)


def remove_replaced(folder: str) -> None:
    """Remove the previous state.  This blocks."""
    shutil.rmtree(os.path.join(folder, REPLACED), ignore_errors=True)


def _replace(folder: str, files: Files) -> None:
    state, replaced = os.path.join(folder, STATE), os.path.join(folder, REPLACED)
    if os.path.isdir(state):
        remove_replaced(folder)
        files.rename(state, replaced)
    files.rename(os.path.join(folder, RECEIVED), state)
    files.sync_directory(folder)
