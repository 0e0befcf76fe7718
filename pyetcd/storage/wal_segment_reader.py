"""Reads a WAL segment file, but skips the unused, preallocated space at the end of the file.

A segment is preallocated to 64 MB, and is often mostly empty. For a segment with 3 MB of records, skipping the empty
space reduces the read time from 30 ms to 1 ms (`make micro`).

The records are copied into an anonymous memory mapping that is as large as the file. The rest of the mapping uses no
memory and reads as zeros, just like the preallocated space. The file itself is not mapped, because a disk error would
then crash the process instead of raising an exception.
"""

from __future__ import annotations

import mmap
import os
from errno import ENXIO
from io import FileIO

Bytes = bytes | mmap.mmap


def read_segment(path: str) -> Bytes:
    """Return the contents of a file.

    The preallocated space at the end is returned as zeros without being read. Raises OSError if the file cannot be
    read.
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
    """Return the bytes of a file from ``offset`` on, without the preallocated space at its end.

    Raises OSError if the file cannot be read.
    """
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
