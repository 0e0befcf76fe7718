"""Unpack the tar files that tests have made or recorded themselves."""

from __future__ import annotations

import tarfile
from pathlib import Path


def unpack(archive: tarfile.TarFile, folder: Path) -> None:
    """Use tarfile's filter where there is one: newer Pythons ask for it, and Debian 12's has none."""
    if hasattr(tarfile, "data_filter"):
        archive.extraction_filter = tarfile.data_filter
    archive.extractall(folder)
