"""Ropes of pre-encoded pieces, which hold a response's entries without copying them until they are sent."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

PIECE: Final = 64 * 1024
"""The size of a piece in bytes. malloc reuses memory for it, but maps and unmaps each allocation above 128 KiB."""

Chunk = Sequence[bytes]  # entries; never changed once a Rope holds it (leaves copy their list before writing)


class Rope:
    """A sequence of ``size`` bytes that is stored as ``chunks`` of entries.

    Later writes to the store do not change a rope.
    """

    __slots__ = ("chunks", "size")

    def __init__(self, size: int, chunks: Sequence[Chunk]) -> None:
        self.size = size
        self.chunks = chunks

    def pieces(self) -> Iterator[bytes]:
        """Yield the bytes in pieces of at most 64 KiB; a larger entry is cut."""
        for chunk in self.chunks:
            yield from _chunk_pieces(chunk)

    def join(self) -> bytes:
        """Return all bytes as one object."""
        return b"".join([b"".join(chunk) for chunk in self.chunks])

    def entries(self) -> list[bytes]:
        """Return the framed entries one by one."""
        return [entry for chunk in self.chunks for entry in chunk]


EMPTY: Final = Rope(0, ())


def _chunk_pieces(chunk: Chunk) -> Iterator[bytes]:
    """Join entries into pieces, estimating from the first entry's size. Entries in a leaf have similar sizes."""
    at, target_size = 0, PIECE * 3 // 4
    while at < len(chunk):
        run = chunk[at : at + max(target_size // len(chunk[at]), 1)]
        at += len(run)
        yield from _run_pieces(run)


def _run_pieces(run: Chunk) -> Iterator[bytes]:
    """Yield a run as one piece if it fits, and otherwise split it in half. An oversized entry is split too."""
    if sum(map(len, run)) <= PIECE:
        yield b"".join(run)
    elif len(run) == 1:
        for at in range(0, len(run[0]), PIECE):
            yield run[0][at : at + PIECE]
    else:
        half = len(run) // 2
        yield from _run_pieces(run[:half])
        yield from _run_pieces(run[half:])
