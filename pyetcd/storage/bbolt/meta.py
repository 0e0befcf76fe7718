"""Selects the current meta page of a bbolt file.

A file has two meta pages. The current page is the valid page with the higher transaction ID.
"""

from __future__ import annotations

import os
from typing import Final

from pyetcd.storage.bbolt.page import HEADER, META_BYTES, NO_FREELIST, Meta, decode_meta

_PAGE_SIZES: Final = tuple(1 << bits for bits in range(9, 17))
"""The possible offsets of the second meta page, which are searched if the first meta page is corrupt."""
_FIRST_DATA_PAGE: Final = 2


def read_meta(fd: int) -> Meta:
    """Return the current meta page. Raises ValueError with the reason if neither meta page is valid."""
    size = os.fstat(fd).st_size
    first, error_text = _try_read_meta(fd, 0)
    offsets = [first.page_size] if first is not None else _PAGE_SIZES
    second = None
    for offset in offsets:
        second, _ = _try_read_meta(fd, offset)
        if second is not None and second.page_size == offset:
            break
        second = None
    if first is None and second is None:
        raise ValueError(f"meta page 0: {error_text}; meta page 1 is also invalid")
    meta = max((meta for meta in (first, second) if meta is not None), key=lambda meta: meta.txid)
    _check(meta, size)
    return meta


def _try_read_meta(fd: int, at: int) -> tuple[Meta | None, str]:
    try:
        return decode_meta(os.pread(fd, META_BYTES, at + HEADER.size)), ""
    except ValueError as error:
        return None, str(error)


def _check(meta: Meta, size: int) -> None:
    if meta.page_size not in _PAGE_SIZES:
        raise ValueError(f"meta page: invalid page size of {meta.page_size} bytes")
    if meta.pages * meta.page_size > size:
        raise ValueError(
            f"the file is truncated: it has {size} bytes, but should have {meta.pages} pages of {meta.page_size} bytes"
        )
    if not _FIRST_DATA_PAGE <= meta.root < meta.pages:
        raise ValueError(f"meta page: root page {meta.root} is out of range (the file has {meta.pages} pages)")
    if meta.freelist != NO_FREELIST and not _FIRST_DATA_PAGE <= meta.freelist < meta.pages:
        raise ValueError(f"meta page: freelist page {meta.freelist} is out of range (the file has {meta.pages} pages)")
