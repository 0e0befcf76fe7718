"""Computes short sort keys for values that do not fit in memory together.

Each value is described by where and how it first differs from a pivot value. Values with the same description form a
group, which is read again with a pivot of its own. A common prefix of any length therefore costs no extra read.
"""

from __future__ import annotations

from collections.abc import Generator
from typing import Final

from pyetcd.state.mvcc.key_value_codec import key_of, value_of
from pyetcd.state.mvcc.value_loader import READ_ROWS, ValueLoader

WINDOW: Final = 32  # the number of bytes that a description takes from the value
_HEAD: Final = 5  # the size of the encoded position before those bytes
_EQUAL: Final = 1 << 32  # the position of the pivot; smaller values count up from 0, and larger values count down


def value_sort_keys(reader: ValueLoader, entries: list[bytes]) -> Generator[None, None, dict[bytes, bytes]]:
    """Map the key of each entry to a short byte string. These strings compare exactly as the values do."""
    sort_keys: dict[bytes, bytes] = {}
    groups = [(b"", entries)] if entries else []
    while groups:
        prefix, group = groups.pop()
        middle = yield from reader.load_first([group[len(group) // 2]])
        pivot = value_of(middle[0])
        alike: dict[bytes, list[bytes]] = {}
        at = 0
        while at < len(group):
            loaded = yield from reader.load_first(group[at : at + READ_ROWS])
            for framed in loaded:
                description = _describe(value_of(framed), pivot)
                sort_key = prefix + description
                sort_keys[key_of(framed)] = sort_key
                if len(description) == _HEAD + WINDOW:  # The value may continue after the window.
                    members = alike.setdefault(sort_key, [])
                    members.append(group[at])
                    if len(members) == 2:
                        groups.append((sort_key, members))
                at += 1
            yield from reader.pause_if_due()
    return sort_keys


def _describe(value: bytes, pivot: bytes) -> bytes:
    if value == pivot:
        return _EQUAL.to_bytes(_HEAD, "big")
    common, most = 0, min(len(value), len(pivot))
    while common < most:
        middle = (common + most + 1) // 2
        if value[common:middle] == pivot[common:middle]:
            common = middle
        else:
            most = middle - 1
    position = common if value < pivot else 2 * _EQUAL - common
    return position.to_bytes(_HEAD, "big") + value[common : common + WINDOW]
