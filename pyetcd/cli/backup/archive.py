"""Where the archive is that a command of ``pyetcd backup`` was given."""

from __future__ import annotations

import argparse

from pyetcd.backup.storage.key_file import read_key
from pyetcd.backup.storage.place import Place
from pyetcd.backup.storage.storage import Storage


def storage_of(given: argparse.Namespace) -> Storage:
    """Return the archive that the command line names, to be read.  Raises BackupError, OSError."""
    return Place(given.archive, key_of(given)).readable()


def key_of(given: argparse.Namespace) -> bytes:
    """Return the key of --key-file; empty without that flag.  Raises WrongKey, OSError."""
    return b"" if given.key_file is None else read_key(given.key_file)
