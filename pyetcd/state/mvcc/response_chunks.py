"""Defines Rope, a byte sequence that refers to encoded entries instead of copying them.

A response that is built as a Rope is not copied until it is sent.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Final

from pyetcd.base.response_pause import Pause
from pyetcd.state.mvcc.key_value_codec import any_reference

PIECE: Final = 64 * 1024
"""The maximum size of each byte string that a Rope yields.

malloc reuses memory for allocations of this size, whereas it calls mmap and munmap for allocations above 128 KiB.
"""

Chunk = Sequence[bytes]  # entries; never changed once a Rope holds it (leaves copy their list before writing)


class Rope:
    """A sequence of ``size`` bytes that is stored in chunks instead of one bytes object.

    Each item of ``chunks`` is a list of encoded KeyValues. If ``load`` is set, a chunk can also contain references,
    which the methods replace with their KeyValues by calling that function (value_loader.py).

    Later writes to the store do not change a rope.
    """

    __slots__ = ("chunks", "load", "size")

    def __init__(
        self, size: int, chunks: Sequence[Chunk], load: Callable[[Chunk, bool], Iterator[Chunk]] | None = None
    ) -> None:
        self.size = size
        self.chunks = chunks
        self.load = load

    def needs_reads(self) -> bool:
        """Return whether any value has yet to be read from the backend."""
        return self.load is not None and any(map(any_reference, self.chunks))

    def complete_chunks(self, pauses: bool = False) -> Iterator[Chunk]:
        """Yield the entries in chunks without references. Missing values are read as the iteration proceeds.

        With ``pauses``, a read that should wait is preceded by a chunk for which ``is_pause`` is true.
        """
        for chunk in self.chunks:
            if self.load is None:
                yield chunk
            else:
                yield from self.load(chunk, pauses)

    def pieces(self) -> Iterator[bytes]:
        """Yield the contents as byte strings of at most 64 KiB, which can include a Pause. A larger entry is split."""
        for chunk in self.complete_chunks(True):
            if is_pause(chunk):
                yield chunk[0]
            else:
                yield from _chunk_pieces(chunk)

    def join(self) -> bytes:
        """Concatenate all chunks into a single bytes object."""
        return b"".join([b"".join(chunk) for chunk in self.complete_chunks()])

    def entries(self) -> list[bytes]:
        """Return the encoded KeyValues as a flat list."""
        return [entry for chunk in self.complete_chunks() for entry in chunk]


EMPTY: Final = Rope(0, ())


def is_pause(chunk: Chunk) -> bool:
    return len(chunk) == 1 and isinstance(chunk[0], Pause)


def _chunk_pieces(chunk: Chunk) -> Iterator[bytes]:
    """Join the encoded entries in ``chunk`` into byte strings of at most 64 KiB, and yield the byte strings.

    The size of the first entry is used to estimate how many entries fit in one byte string, because neighboring entries
    usually have similar sizes.
    """
    at, target_size = 0, PIECE * 3 // 4
    while at < len(chunk):
        run = chunk[at : at + max(target_size // len(chunk[at]), 1)]
        at += len(run)
        yield from _run_pieces(run)


def _run_pieces(run: Chunk) -> Iterator[bytes]:
    """Concatenate a list of encoded entries, and yield the result in byte strings of at most 64 KiB."""
    if sum(map(len, run)) <= PIECE:
        yield b"".join(run)
    elif len(run) == 1:
        for at in range(0, len(run[0]), PIECE):
            yield run[0][at : at + PIECE]
    else:
        half = len(run) // 2
        yield from _run_pieces(run[:half])
        yield from _run_pieces(run[half:])
