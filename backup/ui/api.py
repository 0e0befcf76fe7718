"""The JSON API of the web UI. Keys are base64-encoded in both directions, because they can be binary."""

from __future__ import annotations

import itertools
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

from ..archive import Archive
from ..errors import ArchiveFileMissing, BackupError
from ..timeline import Gap
from ..times import format_utc_time, now, parse_time
from ..value_format import changed_lines, cut, format_key, format_value, is_secret
from .index import Index, Step
from .indexer import Indexer
from .key_history import PAGE, KeyAt, Version, read_value, versions
from .listing import MAX_COUNT, SLASH, Entry, KeyQuery, descend_single_groups, entries, prefix_range_end

BARS = 240
LINES = 2000
"""The maximum number of lines shown for a value."""
NEAREST = """
SELECT changes.step FROM changes CROSS JOIN keys ON keys.id = changes.key
WHERE changes.step {towards} AND keys.key >= :begin {until} ORDER BY changes.step {order} LIMIT 1
"""
Params = Mapping[str, str]
"""The parameters of a request."""


@dataclass(frozen=True)
class ArchiveAPI:
    """The request handlers of the web UI's JSON API.

    Each handler raises BackupError if it cannot serve a request, and ValueError for invalid parameters.

    ``name`` is the archive as it is written in commands. ``key_at`` reads a key from a snapshot file.
    """

    name: str
    reading: Indexer
    index: Index
    key_at: KeyAt

    # -- timeline ----------------------------------------------------------------------------------------------------

    def timeline(self, params: Params) -> dict[str, Any]:
        """Return a histogram of the changes between ``since`` and ``until``, which default to the entire archive."""
        timeline, last = self.reading.archive.timeline, self.index.last
        ranges = timeline.restorable_ranges()
        if not ranges:
            raise BackupError(f"the archive {self.name} has no restorable data yet")
        begin, end = ranges[0].since, max(timeline.until, ranges[0].since + 1000)
        since = max(begin, int(params.get("since") or begin))
        until = max(since + 1000, min(end, int(params.get("until") or end)))
        return {
            **{"name": self.name, "begin": begin, "end": end, "since": since, "until": until},
            "counts": self._counts(since, until),
            "gaps": [{"since": gap.since, "until": gap.until, "cause": gap.cause} for gap in timeline.gaps()],
            "read": {"is_done": self.reading.is_done, "until": last.moment, "changes": last.number},
            "problem": self.reading.problem,
        }

    def _counts(self, since: int, until: int) -> list[int]:
        """Return the number of revisions for each bar of the histogram, which has BARS equal intervals."""
        if not self.index.last.number:
            return []
        edges = [self.index.step_at(since + (until - since) * part // BARS).number for part in range(BARS + 1)]
        return [after - before for before, after in itertools.pairwise(edges)]

    # -- keys at a point in time -------------------------------------------------------------------------------------

    def _select_position(self, params: Params) -> tuple[Step, dict[str, Any]]:
        """Return the indexed revision that the request selects, and its JSON description.

        The request has a ``step`` number, a timestamp ``at``, or a ``time`` as the user typed it.
        """
        if params.get("step"):
            step = self.index.step(int(params["step"]))
            return step, self._describe_position(step, step.moment, None)
        timestamp = parse_time(params["time"], now()) if params.get("time") else int(params["at"])
        gap = next((gap for gap in self.reading.archive.timeline.gaps() if gap.since < timestamp < gap.until), None)
        step = self.index.step_at(gap.since if gap else timestamp)
        return step, self._describe_position(step, timestamp, gap)

    def _describe_position(self, step: Step, timestamp: int, gap: Gap | None) -> dict[str, Any]:
        timeline = self.reading.archive.timeline
        is_newest = step.history == timeline.history
        return {
            **{"step": step.number, "revision": step.revision, "since": step.moment, "is_dated": bool(step.is_dated)},
            "at": max(timestamp, timeline.restorable_ranges()[0].since),
            "gap": {"since": gap.since, "until": gap.until, "cause": gap.cause} if gap else None,
            "words": f"--revision {step.revision}" if is_newest else f"--at {format_utc_time(step.moment)}",
            "is_read": self.reading.is_done or timestamp <= self.index.last.moment,
        }

    def keys(self, params: Params) -> dict[str, Any]:
        """Return a page of the keys at a point in time, or of the keys that changed since an earlier point.

        ``since`` is the step number of the earlier point.
        """
        step, position = self._select_position(params)
        key_query = _parse_key_query(params, step.number)
        if not key_query.text:
            key_query = replace(key_query, prefix=descend_single_groups(self.index, key_query))
        found, following = entries(self.index, key_query, _bytes(params.get("from", "")))
        return {
            "place": position,
            "path": _path(key_query.prefix),
            "entries": [_entry(each, 0 if key_query.text else len(key_query.prefix)) for each in found],
            "next": _text(following) if following else "",
        }

    def nearest(self, params: Params) -> dict[str, Any]:
        """Find the next change to a ``key``, or to any key with a ``prefix``, and return its position in the index.

        With ``earlier``, find the previous change.
        """
        prefix, key = _bytes(params.get("prefix", "")), _bytes(params.get("key", ""))
        begin, end = (key, key + b"\0") if key else (prefix, prefix_range_end(prefix))
        comparison, order = ("< :step", "DESC") if params.get("earlier") else ("> :step", "ASC")
        query = NEAREST.format(towards=comparison, order=order, until="AND keys.key < :end" if end else "")
        found = self.index.query(query, {"step": int(params["step"]), "begin": begin, "end": end})
        return {"step": found[0][0] if found else 0}

    # -- history of one key ------------------------------------------------------------------------------------------

    def versions(self, params: Params) -> dict[str, Any]:
        """Return the changes to a key up to a position in the index, newest first."""
        key = _bytes(params["key"])
        found = versions(self.index, key, int(params["step"]), PAGE + 1)
        return {
            "name": format_key(key),
            "versions": [_version(each) for each in found[:PAGE]],
            "next": found[PAGE].step.number if len(found) > PAGE else 0,
        }

    def value(self, params: Params) -> dict[str, Any]:
        """Return the value that one change wrote to a key, and a diff against the previous value.

        For a deleted key, return its last value.
        """
        key, show_secrets = _bytes(params["key"]), bool(params.get("secrets"))
        found = [each for each in versions(self.index, key, int(params["step"]), 3) if not each.is_deleted][:2]
        lines = [self._lines(key, each, show_secrets) for each in found]
        changed = list(changed_lines(lines[1], lines[0])) if len(found) == 2 else []
        return {
            "is_hidden": is_secret(key) and not show_secrets,
            "lines": cut(lines[0], LINES) if lines else [],
            "changed": cut(changed, LINES),
        }

    def _lines(self, key: bytes, version: Version, show_secrets: bool) -> list[str]:
        if is_secret(key) and not show_secrets:
            return []
        try:
            kv = read_value(self.reading.archive, key, version, self.key_at)
        except ArchiveFileMissing:  # files were merged after they were listed
            kv = read_value(Archive(self.reading.archive.storage), key, version, self.key_at)
        return format_value(key, kv.value, show_secrets=show_secrets)


def _parse_key_query(params: Params, step: int) -> KeyQuery:
    since = int(params.get("since") or step)
    changed = {"since": min(step, since)} if params.get("since") else {}
    text, prefix = params.get("text", "").encode(), _bytes(params.get("prefix", ""))
    return KeyQuery(max(step, since), prefix, text, bool(params.get("gone")), **changed)


def _bytes(text: str) -> bytes:
    return urlsafe_b64decode(text)


def _text(key: bytes) -> str:
    return urlsafe_b64encode(key).decode()


def _path(prefix: bytes) -> list[dict[str, str]]:
    """Return the breadcrumbs for a prefix, each with the name component that it adds."""
    found, begin = [], 0
    while begin < len(prefix):
        end = prefix.find(SLASH, begin + 1) + 1 or len(prefix)
        found.append({"name": format_key(prefix[begin:end]), "key": _text(prefix[:end])})
        begin = end
    return found


def _entry(entry: Entry, length: int) -> dict[str, Any]:
    name = {"name": format_key(entry.name[length:]) or "(key equal to this prefix)", "key": _text(entry.name)}
    if entry.keys:
        return {**name, "count": entry.keys, "is_more": entry.keys == MAX_COUNT}
    return {**name, "size": entry.size, "what": entry.what, "step": entry.step}


def _version(version: Version) -> dict[str, Any]:
    step = version.step
    return {
        **{"step": step.number, "revision": version.revision, "moment": step.moment, "is_dated": bool(step.is_dated)},
        **{"size": max(version.size, 0), "is_deleted": version.is_deleted},
    }
