"""Reads a WAL segment file, but skips the unused, preallocated space at the end of the file.

Reading the entire file would read 64 MB at every start. Instead, only the used part is read into an anonymous memory
mapping of the file's size. The rest of the mapping is never written, so it uses no memory. That part reads as zeros,
just like the preallocated space in the file. Mapping the file itself would crash the process on a disk error instead of
raising an exception.

Reading 3 MB of records from a 64 MB segment takes 1 ms, whereas reading the entire file takes 30 ms (`make micro`).
"""

from __future__ import annotations

import mmap
import os
from errno import ENXIO
from io import FileIO

Bytes = bytes | mmap.mmap


def read_segment(path: str) -> Bytes:
    """Return the contents of a file.

    The preallocated space at the end is returned as zeros without being read. Raises OSError.
    """
    with open(path, "rb", buffering=0) as file:
        size = os.fstat(file.fileno()).st_size
        if not size:
            return b""
        memory = mmap.mmap(-1, size, flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS)
        end = end_of_data(file.fileno(), size)
        file.seek(0)
        with memoryview(memory) as view:
            _fill(file, view[:end])
        return memory


def read_from_offset(path: str, offset: int) -> bytes:
    """Return the bytes of a file from ``offset`` on, without the preallocated space at its end. Raises OSError."""
    with open(path, "rb", buffering=0) as file:
        end = end_of_data(file.fileno(), os.fstat(file.fileno()).st_size)
        return os.pread(file.fileno(), max(0, end - offset), offset)


def _fill(file: FileIO, view: memoryview) -> None:
    with view:
        at = 0
        while at < len(view) and (count := file.readinto(view[at:])):
            at += count


def end_of_data(fd: int, size: int) -> int:
    """Return the offset at which the trailing hole of a sparse or preallocated file begins.

    Return ``size`` if the file has no such hole, or if the file system cannot report holes.
    """
    end = 0
    try:
        while end < size:
            end = os.lseek(fd, os.lseek(fd, end, os.SEEK_DATA), os.SEEK_HOLE)
    except OSError as error:
        return end if error.errno == ENXIO else size  # ENXIO: no more data
    return end
