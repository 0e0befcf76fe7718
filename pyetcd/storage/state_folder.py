"""The folder of the state, and how a state from another member takes its place.

    rocks.partial   is being filled
    rocks.received  is whole, and counts: the log says that the state is that far (its snapshot record)
    rocks.replaced  was the state until then

A crash at any moment leaves one state that counts; settle() finds it at the next start.
"""

from __future__ import annotations

import os
import shutil
from typing import Final

from pyetcd.storage.file_ops import Files
from pyetcd.storage.tables import remove_leftovers

STATE: Final = "rocks"
PARTIAL: Final = "rocks.partial"
RECEIVED: Final = "rocks.received"
REPLACED: Final = "rocks.replaced"


def settle(folder: str, files: Files) -> None:
    """Finish what a crash has interrupted and remove leftovers, before the state in ``folder`` is opened."""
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
    """Put the state that was being filled in the place of the old one, which may still be open."""
    files.sync_directory(os.path.join(folder, PARTIAL))
    files.rename(os.path.join(folder, PARTIAL), os.path.join(folder, RECEIVED))
    files.sync_directory(folder)
    _replace(folder, files)


def _replace(folder: str, files: Files) -> None:
    state, replaced = os.path.join(folder, STATE), os.path.join(folder, REPLACED)
    if os.path.isdir(state):
        shutil.rmtree(replaced, ignore_errors=True)
        files.rename(state, replaced)
    files.rename(os.path.join(folder, RECEIVED), state)
    files.sync_directory(folder)
