"""Open snapshot files that other tools produce: uncompressed, zip (k3s, RKE2), gzip or zlib (Gardener)."""

from __future__ import annotations

import gzip
import zipfile
import zlib
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path

from .errors import CorruptArchive
from .storage.temp_snapshots import temporary_copy

CHUNK_BYTES = 1 << 16


def open_snapshot(path: Path) -> AbstractContextManager[Path]:
    """Return a context manager that yields the path of the uncompressed snapshot.

    The format is detected from the contents, and ``path`` is never modified.

    Entering the context manager raises CorruptArchive if decompression fails, or if a zip file does not contain exactly
    one file. OSError is raised if ``path`` cannot be read or the temporary copy cannot be written.
    """
    with path.open("rb") as file:
        beginning = file.read(2)
    for magic, unpack in ((b"PK", _read_zip), (b"\x1f\x8b", _read_gzip), (b"\x78", _read_zlib)):
        if beginning.startswith(magic):
            return temporary_copy(path.name, _decompress(path, unpack))
    return nullcontext(path)


def _decompress(path: Path, unpack: Callable[[Path], Iterator[bytes]]) -> Iterator[bytes]:
    try:
        yield from unpack(path)
    except (zipfile.BadZipFile, gzip.BadGzipFile, zlib.error, EOFError, RuntimeError) as problem:
        raise CorruptArchive(f"cannot decompress {path}: {problem}") from None


def _read_zip(path: Path) -> Iterator[bytes]:
    with zipfile.ZipFile(path) as packed:
        names = [name for name in packed.namelist() if not name.endswith("/") and not name.startswith("__MACOSX/")]
        if len(names) != 1:
            raise CorruptArchive(
                f"expected one snapshot file in {path}, found {len(names)} files. Extract the snapshot file, and pass "
                "its path"
            )
        with packed.open(names[0]) as file:
            yield from iter(lambda: file.read(CHUNK_BYTES), b"")


def _read_gzip(path: Path) -> Iterator[bytes]:
    with gzip.open(path) as file:
        yield from iter(lambda: file.read(CHUNK_BYTES), b"")


def _read_zlib(path: Path) -> Iterator[bytes]:
    stream = zlib.decompressobj()
    with path.open("rb") as file:
        yield from map(stream.decompress, iter(lambda: file.read(CHUNK_BYTES), b""))
    if not stream.eof:
        raise EOFError("the compressed data is truncated")
