"""Opens the archive that the arguments of a ``pyetcd backup`` subcommand name."""

from __future__ import annotations

import argparse
import os

from pyetcd.backup.errors import WrongKey
from pyetcd.backup.storage.key_file import read_key
from pyetcd.backup.storage.location import ArchiveLocation
from pyetcd.backup.storage.storage import Storage


def storage_of(given: argparse.Namespace) -> Storage:
    """Open the archive for reading. Raises BackupError or OSError."""
    return ArchiveLocation(given.archive, key_of(given)).readable()


def key_of(given: argparse.Namespace) -> bytes:
    """Return the key from ``--encryption-key-file``, or no bytes without that option. Raises WrongKey or OSError."""
    return b"" if given.key_file is None else read_key(given.key_file)


def is_snapshot_file(given: argparse.Namespace) -> bool:
    """Return whether ARCHIVE is a single snapshot file. Raises WrongKey if a key was passed for such a file."""
    is_file = os.path.isfile(given.archive)
    if is_file and given.key_file is not None:
        raise WrongKey(
            f"cannot use --encryption-key-file with {given.archive}: "
            "the option applies to archives, not to single snapshot files"
        )
    return is_file
