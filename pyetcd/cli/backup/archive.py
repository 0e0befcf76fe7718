"""Where the archive is that a command of ``pyetcd backup`` was given."""

from __future__ import annotations

import argparse
import os

from pyetcd.backup.errors import WrongKey
from pyetcd.backup.storage.key_file import read_key
from pyetcd.backup.storage.place import Place
from pyetcd.backup.storage.storage import Storage


def storage_of(given: argparse.Namespace) -> Storage:
    """Return the archive that the command line names, to be read.  Raises BackupError, OSError."""
    return Place(given.archive, key_of(given)).readable()


def key_of(given: argparse.Namespace) -> bytes:
    """Return the key of --key-file; empty without that flag.  Raises WrongKey, OSError."""
    return b"" if given.key_file is None else read_key(given.key_file)


def is_snapshot_file(given: argparse.Namespace) -> bool:
    """Tell whether a single file stands in the place of the archive.  Raises WrongKey when it comes with a key."""
    is_file = os.path.isfile(given.archive)
    if is_file and given.key_file is not None:
        raise WrongKey(f"{given.archive} is a single file: --key-file opens whole archives only")
    return is_file
