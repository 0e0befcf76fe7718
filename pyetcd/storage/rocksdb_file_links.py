"""Creates directories of links to RocksDB's files.

``LinkedDirectory`` uses symbolic links, so that a database can be opened without writing to its directory.
``link_tables`` uses hard links to copy a database that is to be sent to another member.
"""

from __future__ import annotations

import os
from contextlib import suppress
from errno import EAGAIN
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

_ATTEMPTS: Final = 20


class LinkedDirectory:
    """A temporary directory with symbolic links to the files of another directory.

    The caller may create new files in the temporary directory, and must call ``close`` to remove it. The constructor
    raises OSError if the links cannot be created.

    Args:
        original: The directory whose files are linked.
        exclude: The name of one file that gets no link.

    Attributes:
        path: The path of the temporary directory.
    """

    def __init__(self, original: str, exclude: str) -> None:
        names = [name for name in os.listdir(original) if name != exclude]
        self._directory = TemporaryDirectory(prefix="pyetcd-")
        self.path = self._directory.name
        try:
            for name in names:
                os.symlink(os.path.abspath(os.path.join(original, name)), os.path.join(self.path, name))
        except OSError:
            self.close()
            raise

    def close(self) -> None:
        """Remove the temporary directory and its symbolic links. The original files are not affected."""
        self._directory.cleanup()


def link_tables(source: str, target: str) -> None:
    """Create the directory ``target`` as a consistent copy of the open RocksDB database in ``source``.

    The table files are hard-linked instead of copied. The copy can also contain unused table files, such as the
    unfinished output of a compaction.

    If RocksDB adds or removes a table while the links are being created, the function tries again. Raises OSError if no
    attempt succeeds or if a file operation fails.
    """
    # RocksDB lists its tables in a manifest file, and removes a table only after it has recorded the removal in the
    # manifest. If the manifest is the same before and after the tables are linked, the copy therefore has every table
    # that the manifest lists.
    os.mkdir(target, 0o700)
    for _ in range(_ATTEMPTS):
        with suppress(FileNotFoundError):  # RocksDB has removed a table or a manifest in the meantime
            manifest = _read_manifest(source)
            for name in set(os.listdir(source)) - set(os.listdir(target)):
                if name.endswith(".sst") or (name.startswith("OPTIONS-") and not name.endswith(".dbtmp")):
                    os.link(os.path.join(source, name), os.path.join(target, name))
            if _read_manifest(source) == manifest:
                Path(target, manifest[0]).write_bytes(manifest[1])
                Path(target, "CURRENT").write_text(manifest[0] + "\n")
                return
    raise OSError(
        EAGAIN,
        f"cannot hard-link the RocksDB table files, because they changed during each of {_ATTEMPTS} attempts",
        source,
    )


def _read_manifest(directory: str) -> tuple[str, bytes]:
    """Return ``(name, contents)`` of RocksDB's current MANIFEST file, which lists the database's table files."""
    name = Path(directory, "CURRENT").read_text().strip()
    return name, Path(directory, name).read_bytes()
