"""List the keys that existed at an archived revision, in pages and grouped into folders at each slash."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, NamedTuple

from .index import DELETED, Index

PAGE = 100
MAX_COUNT = 1000
"""The keys in a folder are counted up to this limit."""
SLASH = b"/"

FOUND = """
SELECT {what} FROM keys
JOIN changes AS now ON now.key = keys.id AND now.step = (
  SELECT step FROM changes WHERE key = keys.id AND step <= :step ORDER BY step DESC LIMIT 1
)
WHERE keys.key >= :begin {until} AND (:text = x'' OR instr(keys.key, :text))
  AND (:with_gone OR now.size >= 0) AND now.step > :since
ORDER BY keys.key LIMIT :limit
"""
UNTIL = "AND keys.key < :end"
EARLIER = "SELECT size FROM changes WHERE key = :key AND step <= :since ORDER BY step DESC LIMIT 1"


@dataclass(frozen=True)
class KeyQuery:
    """The parameters of a key listing.

    Attributes:
        step: List the keys as of this step.
        prefix: List only the keys with this prefix.
        text: List only the keys that contain this substring, without grouping them into folders.
        with_gone: Include the keys that were deleted by that step.
        since: List only the keys that changed after this step, including deleted keys. 0 disables this filter.
    """

    step: int
    prefix: bytes = b""
    text: bytes = b""
    with_gone: bool = False
    since: int = 0


class Entry(NamedTuple):
    """A key, or a folder with the number of keys in it (``keys``, at most MAX_COUNT).

    ``what`` is "" for an existing key, or "new", "changed", "deleted" or "passing" (created and then deleted).
    """

    name: bytes
    keys: int = 0
    step: int = 0
    size: int = 0
    what: str = ""


def entries(index: Index, key_query: KeyQuery, begin: bytes = b"") -> tuple[list[Entry], bytes | None]:
    """Return one page of the entries under a prefix, and the start of the next page or None."""
    found: list[Entry] = []
    for entry in _entries(index, key_query, max(begin, key_query.prefix)):
        if len(found) == PAGE:
            return found, entry.name
        found.append(entry)
    return found, None


def descend_single_groups(index: Index, key_query: KeyQuery) -> bytes:
    """Descend through folders that are the only entry of their parent, and return the resulting prefix."""
    prefix = key_query.prefix
    while True:
        below, _ = entries(index, KeyQuery(key_query.step, prefix, b"", key_query.with_gone, key_query.since))
        if len(below) != 1 or not below[0].keys:
            return prefix
        prefix = below[0].name


def _entries(index: Index, key_query: KeyQuery, begin: bytes) -> Iterator[Entry]:
    """Yield the entries starting at the key ``begin``."""
    end = prefix_range_end(key_query.prefix)
    while found := _query(index, key_query, begin, end, "keys.key, now.step, now.size, keys.id", 1):
        key = found[0][0]
        if group := b"" if key_query.text else _key_group(key, len(key_query.prefix)):
            begin = prefix_range_end(group)
            yield Entry(group, len(_query(index, key_query, group, begin, "1", MAX_COUNT)))
        else:
            begin = key + b"\0"
            yield _entry(index, key_query, found[0])


def _query(index: Index, key_query: KeyQuery, begin: bytes, end: bytes, what: str, limit: int) -> list[Any]:
    """Return the SQL columns ``what`` for the matching keys from ``begin`` to ``end``.

    An empty ``end`` means that the range is unbounded.
    """
    params = {"begin": begin, "end": end, "text": key_query.text, "limit": limit, "step": key_query.step}
    with_gone = key_query.with_gone or key_query.since > 0
    query = FOUND.format(what=what, until=UNTIL if end else "")
    return index.query(query, {**params, "with_gone": with_gone, "since": key_query.since})


def _key_group(key: bytes, length: int) -> bytes:
    """Return the key's folder directly below a prefix of this length, or b"" if the key is not in a subfolder."""
    slash = key.find(SLASH, length + 1)
    return key[: slash + 1]


def _entry(index: Index, key_query: KeyQuery, row: Any) -> Entry:
    key, step, size, number = row
    if not key_query.since:
        return Entry(key, 0, step, max(size, 0), "deleted" if size == DELETED else "")
    before = index.query(EARLIER, {"key": number, "since": key_query.since})
    was_there = bool(before) and before[0][0] != DELETED
    what = {(True, True): "changed", (True, False): "deleted", (False, True): "new", (False, False): "passing"}
    return Entry(key, 0, step, max(size, 0), what[was_there, size != DELETED])


def prefix_range_end(prefix: bytes) -> bytes:
    """Return the end of the range of all keys with a prefix, or b"" if the range is unbounded."""
    short = prefix.rstrip(b"\xff")
    return short[:-1] + bytes((short[-1] + 1,)) if short else b""
