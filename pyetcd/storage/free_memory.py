"""Returns unused heap memory to the operating system."""

from __future__ import annotations

from contextlib import suppress


def release_free_memory() -> None:
    """Release the free pages of all heaps. This call blocks, and has an effect only with glibc.

    glibc has a heap for each thread, and shrinks a heap only from its end. The memory of a replaced database would
    therefore stay resident (``python -m tests.bench.snapshot_memory``).
    """
    with suppress(ImportError, OSError, AttributeError):
        import ctypes

        ctypes.CDLL(None).malloc_trim(ctypes.c_size_t(0))
