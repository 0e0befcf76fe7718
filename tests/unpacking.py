"""Unpack tar files that the tests have created or recorded."""

from __future__ import annotations

import tarfile
from pathlib import Path


def unpack(archive: tarfile.TarFile, directory: Path) -> None:
    """Extract with tarfile's data filter if available. Newer Pythons expect a filter, but Debian 12's has none."""
    if hasattr(tarfile, "data_filter"):
        archive.extraction_filter = tarfile.data_filter
    archive.extractall(directory)
