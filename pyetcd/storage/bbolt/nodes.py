"""Decodes the elements of a bbolt leaf page or branch page, and validates every length and offset."""

from __future__ import annotations

from pyetcd.storage.bbolt.page import BRANCH_ELEMENT, ELEMENT_BYTES, LEAF_ELEMENT, Row


class BadNode(Exception):
    """The error for a bbolt leaf page or branch page whose contents are invalid."""


def leaf_rows(data: bytes, count: int, flags: int) -> list[Row]:
    """Decode the ``count`` rows of a leaf page. ``data`` is the page without its header.

    Raises BadNode if the header of a row (a bbolt element) is invalid, or has flags other than the expected ``flags``.
    """
    _check_count(data, count)
    rows = []
    size, elements_end = len(data), count * ELEMENT_BYTES
    at = 0
    for kind, position, key_bytes, value_bytes in LEAF_ELEMENT.iter_unpack(data[:elements_end]):
        key_at = at + position
        value_at = key_at + key_bytes
        end = value_at + value_bytes
        if kind != flags or not key_bytes or key_at < elements_end or end > size:
            raise _element_error(at // ELEMENT_BYTES, kind, flags, key_bytes, end, size)
        rows.append((data[key_at:value_at], data[value_at:end]))
        at += ELEMENT_BYTES
    return rows


def branch_children(data: bytes, count: int) -> list[tuple[bytes, int]]:
    """Return the first key and the page ID of every child of a branch page."""
    _check_count(data, count)
    if not count:
        raise BadNode("the branch page has no child pages")
    children = []
    elements_end = count * ELEMENT_BYTES
    at = 0
    for position, key_bytes, page in BRANCH_ELEMENT.iter_unpack(data[:elements_end]):
        key_at = at + position
        if not key_bytes or key_at < elements_end or key_at + key_bytes > len(data):
            raise _element_error(at // ELEMENT_BYTES, 0, 0, key_bytes, key_at + key_bytes, len(data))
        children.append((data[key_at : key_at + key_bytes], page))
        at += ELEMENT_BYTES
    return children


def _check_count(data: bytes, count: int) -> None:
    if count * ELEMENT_BYTES > len(data):
        raise BadNode(f"the page declares {count} elements, which do not fit into its {len(data)} bytes")


def _element_error(element: int, kind: int, flags: int, key_bytes: int, end: int, size: int) -> BadNode:
    if kind != flags:
        what = "expected a value, found a bucket" if kind & 1 else "expected a bucket, found a value"
        return BadNode(f"element {element}: {what} (flags {kind:#x})")
    if not key_bytes:
        return BadNode(f"element {element}: the key is empty")
    if end > size:
        return BadNode(f"element {element}: the data ends at byte {end}, but the node has only {size} bytes")
    return BadNode(f"element {element}: the key overlaps the element headers")
