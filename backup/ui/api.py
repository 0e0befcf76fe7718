"""The JSON API of the web UI. Keys are base64-encoded in both directions, because they can be binary."""

from __future__ import annotations

import itertools
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

from ..archive import Archive
from ..errors import BackupError, FileGone
from ..timeline import Gap
from ..times import now, parse_moment, shown_in_utc
from ..value_format import changed_lines, cut, is_secret, readable, shown_key
from .index import Index, Step
from .indexer import Reading
from .key_history import PAGE, KeyAt, Version, value_of, versions
from .listing import COUNTED, SLASH, Entry, Question, end_of, entries, only_folder

BARS = 240
LINES = 2000
"""The maximum number of lines shown for a value."""
NEAREST = """
SELECT changes.step FROM changes CROSS JOIN keys ON keys.id = changes.key
WHERE changes.step {towards} AND keys.key >= :begin {until} ORDER BY changes.step {order} LIMIT 1
"""
Given = Mapping[str, str]
"""The parameters of a request."""


@dataclass(frozen=True)
class Answers:
    """The API's handlers. Each raises BackupError if it cannot serve a request, and ValueError for bad parameters.

    ``name`` is the archive as it is written in commands. ``key_at`` reads a key from a snapshot file.
    """

    name: str
    reading: Reading
    index: Index
    key_at: KeyAt

    # -- timeline ----------------------------------------------------------------------------------------------------

    def timeline(self, given: Given) -> dict[str, Any]:
        """Return a histogram of the changes between ``since`` and ``until``, which default to the entire archive."""
        timeline, last = self.reading.archive.timeline, self.index.last
        stretches = timeline.stretches()
        if not stretches:
            raise BackupError(f"the archive {self.name} has no restorable data yet")
        begin, end = stretches[0].since, max(timeline.until, stretches[0].since + 1000)
        since = max(begin, int(given.get("since") or begin))
        until = max(since + 1000, min(end, int(given.get("until") or end)))
        return {
            **{"name": self.name, "begin": begin, "end": end, "since": since, "until": until},
            "counts": self._counts(since, until),
            "gaps": [{"since": gap.since, "until": gap.until, "cause": gap.cause} for gap in timeline.gaps()],
            "read": {"is_done": self.reading.is_done, "until": last.moment, "changes": last.number},
            "problem": self.reading.problem,
        }

    def _counts(self, since: int, until: int) -> list[int]:
        """Return the number of revisions in each of BARS equal intervals."""
        if not self.index.last.number:
            return []
        edges = [self.index.step_at(since + (until - since) * part // BARS).number for part in range(BARS + 1)]
        return [after - before for before, after in itertools.pairwise(edges)]

    # -- keys at a point in time -------------------------------------------------------------------------------------

    def _place(self, given: Given) -> tuple[Step, dict[str, Any]]:
        """Return the step that ``step``, ``at`` or the user-typed ``time`` selects, and its JSON description."""
        if given.get("step"):
            step = self.index.step(int(given["step"]))
            return step, self._told(step, step.moment, None)
        moment = parse_moment(given["time"], now()) if given.get("time") else int(given["at"])
        gap = next((gap for gap in self.reading.archive.timeline.gaps() if gap.since < moment < gap.until), None)
        step = self.index.step_at(gap.since if gap else moment)
        return step, self._told(step, moment, gap)

    def _told(self, step: Step, moment: int, gap: Gap | None) -> dict[str, Any]:
        timeline = self.reading.archive.timeline
        is_newest = step.history == timeline.history
        return {
            **{"step": step.number, "revision": step.revision, "since": step.moment, "is_dated": bool(step.is_dated)},
            "at": max(moment, timeline.stretches()[0].since),
            "gap": {"since": gap.since, "until": gap.until, "cause": gap.cause} if gap else None,
            "words": f"--revision {step.revision}" if is_newest else f"--at {shown_in_utc(step.moment)}",
            "is_read": self.reading.is_done or moment <= self.index.last.moment,
        }

    def keys(self, given: Given) -> dict[str, Any]:
        """Return a page of the keys at a point in time, or of the keys that changed between it and step ``since``."""
        step, place = self._place(given)
        question = _question(given, step.number)
        if not question.text:
            question = replace(question, prefix=only_folder(self.index, question))
        found, following = entries(self.index, question, _bytes(given.get("from", "")))
        return {
            "place": place,
            "path": _path(question.prefix),
            "entries": [_entry(each, 0 if question.text else len(question.prefix)) for each in found],
            "next": _text(following) if following else "",
        }

    def nearest(self, given: Given) -> dict[str, Any]:
        """Return the step of the next or ``earlier`` change to a ``key``, or to any key with a ``prefix``."""
        prefix, key = _bytes(given.get("prefix", "")), _bytes(given.get("key", ""))
        begin, end = (key, key + b"\0") if key else (prefix, end_of(prefix))
        towards, order = ("< :step", "DESC") if given.get("earlier") else ("> :step", "ASC")
        query = NEAREST.format(towards=towards, order=order, until="AND keys.key < :end" if end else "")
        found = self.index.ask(query, {"step": int(given["step"]), "begin": begin, "end": end})
        return {"step": found[0][0] if found else 0}

    # -- history of one key ------------------------------------------------------------------------------------------

    def versions(self, given: Given) -> dict[str, Any]:
        """Return the changes of a key up to a step, newest first."""
        key = _bytes(given["key"])
        found = versions(self.index, key, int(given["step"]), PAGE + 1)
        return {
            "name": shown_key(key),
            "versions": [_version(each) for each in found[:PAGE]],
            "next": found[PAGE].step.number if len(found) > PAGE else 0,
        }

    def value(self, given: Given) -> dict[str, Any]:
        """Return the value that a step wrote to a key, and a diff against the previous value.

        For a deleted key, return its last value.
        """
        key, show_secrets = _bytes(given["key"]), bool(given.get("secrets"))
        found = [each for each in versions(self.index, key, int(given["step"]), 3) if not each.is_deleted][:2]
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
            kv = value_of(self.reading.archive, key, version, self.key_at)
        except FileGone:  # files were merged after they were listed
            kv = value_of(Archive(self.reading.archive.storage), key, version, self.key_at)
        return readable(key, kv.value, show_secrets=show_secrets)


def _question(given: Given, step: int) -> Question:
    since = int(given.get("since") or step)
    changed = {"since": min(step, since)} if given.get("since") else {}
    text, prefix = given.get("text", "").encode(), _bytes(given.get("prefix", ""))
    return Question(max(step, since), prefix, text, bool(given.get("gone")), **changed)


def _bytes(text: str) -> bytes:
    return urlsafe_b64decode(text)


def _text(key: bytes) -> str:
    return urlsafe_b64encode(key).decode()


def _path(prefix: bytes) -> list[dict[str, str]]:
    """Return the breadcrumbs for a prefix, each with the name component that it adds."""
    found, begin = [], 0
    while begin < len(prefix):
        end = prefix.find(SLASH, begin + 1) + 1 or len(prefix)
        found.append({"name": shown_key(prefix[begin:end]), "key": _text(prefix[:end])})
        begin = end
    return found


def _entry(entry: Entry, length: int) -> dict[str, Any]:
    name = {"name": shown_key(entry.name[length:]) or "(key equal to this prefix)", "key": _text(entry.name)}
    if entry.keys:
        return {**name, "count": entry.keys, "is_more": entry.keys == COUNTED}
    return {**name, "size": entry.size, "what": entry.what, "step": entry.step}


def _version(version: Version) -> dict[str, Any]:
    step = version.step
    return {
        **{"step": step.number, "revision": version.revision, "moment": step.moment, "is_dated": bool(step.is_dated)},
        **{"size": max(version.size, 0), "is_deleted": version.is_deleted},
    }
