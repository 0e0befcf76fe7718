"""The layout of bbolt pages. A data page has a header, one fixed-size element per key, and then the keys and values.

docs/protocol/files.md#bbolt-pages describes data pages and the two meta pages. All numbers are little-endian. If a
node's data does not fit in one page, the data continues in the following pages (overflow pages).
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import cache
from struct import Struct
from typing import Final, NamedTuple

PAGE_SIZE: Final = 4096
BRANCH: Final = 0x01
LEAF: Final = 0x02
META: Final = 0x04
FREELIST: Final = 0x10
SUB_BUCKET: Final = 0x01  # flag of a leaf element whose value is a bucket
MAGIC: Final = 0xED0CDAED
VERSION: Final = 2
NO_FREELIST: Final = 0xFFFFFFFFFFFFFFFF  # etcd stores no freelist, and finds free pages by scanning

HEADER: Final = Struct("<QHHI")  # id, flags, count of elements, overflow pages
BUCKET: Final = Struct("<QQ")  # root page (0 for an inline bucket), sequence
LEAF_ELEMENT: Final = Struct("<IIII")  # flags, key offset from this element, key size, value size
BRANCH_ELEMENT: Final = Struct("<IIQ")  # key offset from this element, key size, child page
ELEMENT_BYTES: Final = 16
_META: Final = Struct("<IIIIQQQQQ")  # magic, version, page size, flags, root, sequence, freelist, high-water mark, txid
_CHECKSUM: Final = Struct("<Q")
META_BYTES: Final = _META.size + _CHECKSUM.size

Row = tuple[bytes, bytes]


class Meta(NamedTuple):
    """The fields of a meta page, including the location of the root bucket and the number of pages."""

    page_size: int
    root: int
    sequence: int
    freelist: int
    pages: int  # the high-water mark: pages from here on do not exist
    txid: int


def fnv1a(data: bytes) -> int:
    """Return the 64-bit FNV-1a of ``data``, the checksum of meta pages."""
    value = 0xCBF29CE484222325
    for byte in data:
        value = (value ^ byte) * 0x100000001B3 & 0xFFFFFFFFFFFFFFFF
    return value


def encode_meta(page: int, meta: Meta) -> bytes:
    """Encode the meta page with the ID ``page`` (0 or 1), padded to the page size."""
    fields = _META.pack(
        MAGIC, VERSION, meta.page_size, 0, meta.root, meta.sequence, meta.freelist, meta.pages, meta.txid
    )
    header = HEADER.pack(page, META, 0, 0)
    return (header + fields + _CHECKSUM.pack(fnv1a(fields))).ljust(meta.page_size, b"\0")


def decode_meta(data: bytes) -> Meta:
    """Decode the meta fields in the first ``META_BYTES`` of ``data``. Raises ValueError if they are invalid."""
    if len(data) < META_BYTES:
        raise ValueError("the meta page is truncated")
    fields = data[: _META.size]
    magic, version, page_size, _, root, sequence, freelist, pages, txid = _META.unpack(fields)
    if magic != MAGIC:
        raise ValueError(f"not a bbolt file: magic is {magic:#010x}, not {MAGIC:#010x}")
    if version != VERSION:
        raise ValueError(f"unsupported bbolt format version {version} (expected {VERSION})")
    (checksum,) = _CHECKSUM.unpack_from(data, _META.size)
    if checksum != fnv1a(fields):
        raise ValueError("checksum mismatch")
    return Meta(page_size, root, sequence, freelist, pages, txid)


def encode_leaf(page: int, rows: Sequence[Row], flags: int = 0) -> bytes:
    """Encode a leaf node from rows in key order, padded to whole pages. Every element gets the flags ``flags``."""
    count = len(rows)
    elements: list[int] = []
    pieces = [b"", b""]  # The header and the elements are filled in last.
    at = count * ELEMENT_BYTES
    for row in rows:
        key_bytes, value_bytes = len(row[0]), len(row[1])
        elements += (flags, at, key_bytes, value_bytes)
        pieces += row
        at += key_bytes + value_bytes - ELEMENT_BYTES
    used = HEADER.size + count * ELEMENT_BYTES + at
    pieces[0] = HEADER.pack(page, LEAF, count, (used - 1) // PAGE_SIZE)
    pieces[1] = _leaf_elements(count).pack(*elements)
    pieces.append(bytes(-used % PAGE_SIZE))
    return b"".join(pieces)


def encode_branch(page: int, children: Sequence[tuple[bytes, int]]) -> bytes:
    """Encode a branch node, and pad the result to whole pages.

    ``children`` has a ``(first key, page number)`` pair for each child node.
    """
    count = len(children)
    elements: list[int] = []
    at = count * ELEMENT_BYTES
    for key, child in children:
        elements += (at, len(key), child)
        at += len(key) - ELEMENT_BYTES
    return _page(page, BRANCH, count, _branch_elements(count).pack(*elements), [key for key, _ in children])


def encode_inline(rows: Sequence[Row]) -> bytes:
    """Encode a small bucket as an inline bucket, which is stored as a value in a leaf of the parent bucket.

    The value consists of the bucket header followed by a leaf page without padding.
    """
    page = encode_leaf(0, rows)
    used = HEADER.size + sum(ELEMENT_BYTES + len(key) + len(value) for key, value in rows)
    return BUCKET.pack(0, 0) + page[:used]


def page_count(used: int) -> int:
    """Return the number of pages needed for ``used`` bytes. ``used`` includes the page header."""
    return -(-used // PAGE_SIZE)


def _page(page: int, kind: int, count: int, elements: bytes, data: Iterable[bytes]) -> bytes:
    body = b"".join((elements, *data))
    pages = page_count(HEADER.size + len(body))
    padding = bytes(pages * PAGE_SIZE - HEADER.size - len(body))
    return b"".join((HEADER.pack(page, kind, count, pages - 1), body, padding))


@cache
def _leaf_elements(count: int) -> Struct:
    return Struct("<" + count * "IIII")


@cache
def _branch_elements(count: int) -> Struct:
    return Struct("<" + count * "IIQ")
