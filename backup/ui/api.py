"""The JSON API of the web UI. Keys are base64-encoded in both directions, because they can be binary.

Revision numbers can repeat in an archive, so the API identifies a revision by a ``step`` number. That number combines
the revision with the number of its timeline (see ``archive_queries.Step``).
"""

from __future__ import annotations

from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from itertools import islice
from threading import Lock
from typing import Any, TypeVar

from ..errors import ArchiveFileMissing, BackupError
from ..gaps import Gap
from ..key_index import KeySelector
from ..time_format import now
from ..time_parser import find_zone, parse_time
from ..value_format import changed_lines, cut, format_key, format_value, is_secret
from .archive_queries import ArchiveView, Step
from .histogram import count_revisions
from .key_history import ChangeFinder, QueryTimeout, Version
from .key_listing import PAGE, SLASH, Entry, keys_at, keys_changed

T = TypeVar("T")
VERSIONS_PAGE = 50
LINES = 2000
"""The maximum number of lines shown for a value."""
Params = Mapping[str, str]
"""The parameters of a request."""


class ArchiveAPI:
    """The request handlers of the web UI's API. Always call a handler through the method ``handle``.

    Each handler raises BackupError if it cannot serve a request, and ValueError for invalid parameters.

    Args:
        name: The archive's location, for the example commands that the web UI shows.
        options: The command-line options that those commands need to open the archive.
    """

    def __init__(self, name: str, options: str, view: ArchiveView, finder: ChangeFinder) -> None:
        self._name = name
        self._options = options
        self._view = view
        self._finder = finder
        self._lock = Lock()

    def handle(self, handler: Callable[[Params], T], params: Params) -> T:
        """Call ``handler`` with the request parameters. If the list of archive files is stale, refresh it first.

        Only one handler runs at a time.
        """
        with self._lock:
            self._view.refresh()
            try:
                return handler(params)
            except ArchiveFileMissing:  # Files were merged after they were listed.
                self._view.list_files()
                return handler(params)

    # -- timeline ----------------------------------------------------------------------------------------------------

    def timeline(self, params: Params) -> dict[str, Any]:
        """Return a histogram of the changes between ``since`` and ``until``, which default to the entire archive."""
        ranges = self._view.ranges
        begin = min(each.since for each in ranges)
        end = max(begin + 1000, *(each.until for each in ranges))
        since = max(begin, int(params.get("since") or begin))
        until = max(since + 1000, min(end, int(params.get("until") or end)))
        changes = sum(each.last - each.first + 1 for each in ranges)
        return {
            **{"name": self._name, "options": self._options, "newest": ranges[-1].until},
            **{"begin": begin, "end": end, "since": since, "until": until},
            "counts": count_revisions(self._view, since, until),
            "gaps": [_gap(each) for each in self._view.gaps],
            "read": {"is_done": True, "until": ranges[-1].until, "changes": changes},
            "problem": next(iter(self._view.archive.problems), ""),
        }

    # -- keys at a point in time -------------------------------------------------------------------------------------

    def _step(self, number: str) -> Step:
        return self._view.restorable(Step.from_number(int(number)))

    def _select_position(self, params: Params) -> tuple[Step, dict[str, Any]]:
        """Return the revision that the request selects, and a JSON description of that revision.

        The request selects the revision with one of these parameters:

        - ``step``: A revision, encoded as in ``Step.number``.
        - ``time``: A time as text that the user typed. The optional ``zone`` parameter gives the time zone.
        - ``at``: A Unix time in milliseconds.
        """
        if params.get("step"):
            step = self._step(params["step"])
            return step, self._describe_position(step, None, None)
        zone = find_zone(params["zone"]) if params.get("zone") else None
        timestamp = parse_time(params["time"], now(), zone) if params.get("time") else int(params["at"])
        gap = next((gap for gap in self._view.gaps if gap.since < timestamp < gap.until), None)
        if gap and any(
            each.history > gap.history and each.since <= timestamp <= each.until for each in self._view.ranges
        ):
            gap = None  # The clock was set back, and a newer timeline has this time.
        step = self._view.step_at(gap.since if gap else timestamp)
        return step, self._describe_position(step, timestamp, gap)

    def _describe_position(self, step: Step, timestamp: int | None, gap: Gap | None) -> dict[str, Any]:
        moment, is_dated = self._view.moment_of(step)
        option = f" --timeline {step.history}" if self._view.archive.catalog.history > 1 else ""
        return {
            **{"step": step.number, "revision": step.revision, "since": moment, "is_dated": is_dated},
            "at": max(moment if timestamp is None else timestamp, min(each.since for each in self._view.ranges)),
            "gap": _gap(gap) if gap else None,
            "words": f"--revision {step.revision}{option}",
            "is_read": True,
        }

    def keys(self, params: Params) -> dict[str, Any]:
        """Return a page of the keys that existed at the revision that the request selects (see ``_select_position``).

        The optional ``since`` parameter selects a second revision, encoded as in ``Step.number``. The page then lists
        the keys that changed between the two revisions instead.
        """
        step, position = self._select_position(params)
        if params.get("since"):
            listing = keys_changed(self._view, self._finder, *sorted((step, self._step(params["since"]))))
        else:
            listing = keys_at(self._view, self._finder, step, with_deleted=bool(params.get("gone")))
        text, prefix = params.get("text", "").encode(), _bytes(params.get("prefix", ""))
        prefix = prefix if text else listing.descend_single_groups(prefix)
        found, following = listing.page(prefix, text, _bytes(params.get("from", "")))
        return {
            "place": position,
            "path": _path(prefix),
            "entries": [_entry(each, 0 if text else len(prefix)) for each in found],
            "next": _text(following) if following else "",
        }

    def nearest(self, params: Params) -> dict[str, Any]:
        """Find the next or the previous change to a key, or to any key with a prefix.

        The request has these parameters:

        - ``key`` or ``prefix``: The keys to search for.
        - ``step``: The position to search from, as one integer that combines a timeline number and a revision (see
          ``Step.number``). A change at this position is not a match.
        - ``earlier``: If set, search backward instead of forward.

        The ``step`` field of the response is the position of the change, or 0 if there is no such change.
        """
        prefix, key = _bytes(params.get("prefix", "")), _bytes(params.get("key", ""))
        keys, step = KeySelector(key or prefix, not key), self._step(params["step"])
        found = self._finder.nearest(keys, step, earlier=bool(params.get("earlier")))
        return {"step": found.number if found else 0}

    def deleted(self, params: Params) -> dict[str, Any]:
        """Return a page of deleted keys, with the newest deletion first.

        The request has these parameters:

        - ``step``: The last position to include, as one integer that combines a timeline number and a revision.
        - ``skip``: The number of deletions to omit from the start.
        - ``prefix`` and ``text``: Include only keys that start with this prefix and contain this text.

        The ``before`` field of each result is the position just before the deletion, in the same format as ``step``.
        """
        step, skip = self._step(params["step"]), max(0, int(params.get("skip") or 0))
        text, prefix = params.get("text", "").encode(), _bytes(params.get("prefix", ""))
        matching = (each for each in self._finder.deletions(step) if each.key.startswith(prefix) and text in each.key)
        found, following = _page(islice(matching, skip, None), PAGE)
        return {
            "deletions": [
                _version(each) | {"name": format_key(each.key), "key": _text(each.key), "before": each.step.number - 1}
                for each in found
            ],
            "is_more": following is not None,
        }

    # -- history of one key ------------------------------------------------------------------------------------------

    def versions(self, params: Params) -> dict[str, Any]:
        """Return a page of the changes to a key, newest first, up to the revision in the ``step`` parameter."""
        key = _bytes(params["key"])
        found, following = _page(self._finder.versions(key, self._step(params["step"])), VERSIONS_PAGE)
        if following and not found:
            raise QueryTimeout(following)
        return {
            "name": format_key(key),
            "versions": [_version(each) for each in found],
            "next": following.number if following else 0,
        }

    def value(self, params: Params) -> dict[str, Any]:
        """Return the value that one change wrote to a key, and a diff against the previous value.

        If the selected change is a deletion, return the value that the key had before the deletion.
        """
        key, show_secrets = _bytes(params["key"]), bool(params.get("secrets"))
        if is_secret(key) and not show_secrets:
            return {"is_hidden": True, "lines": [], "changed": []}
        values = map(self._finder.read_value, self._last_puts(key, params["step"], 2))
        lines = [format_value(key, value, show_secrets=show_secrets) for value in values]
        changed = list(changed_lines(lines[1], lines[0])) if len(lines) == 2 else []
        return {"is_hidden": False, "lines": cut(lines[0], LINES) if lines else [], "changed": cut(changed, LINES)}

    def download(self, params: Params) -> bytes:
        """Return the exact bytes of a key's value. The request parameters are the same as for the ``value`` handler."""
        key = _bytes(params["key"])
        if is_secret(key) and not params.get("secrets"):
            raise BackupError('this value is a Kubernetes Secret. Click "Reveal Secret" before you download it')
        for version in self._last_puts(key, params["step"], 1):
            return self._finder.read_value(version)
        raise BackupError(f"the key {format_key(key)} has no archived value at or before the selected time")

    def _last_puts(self, key: bytes, step: str, count: int) -> list[Version]:
        found: list[Version] = []
        with suppress(QueryTimeout):
            for version in self._finder.versions(key, self._step(step)):
                if not version.is_deleted:
                    found.append(version)
                if len(found) == count:
                    break
        return found


def _page(versions: Iterator[Version], size: int) -> tuple[list[Version], Step | None]:
    """Return a page of up to ``size`` key versions, and the position in the archive at which the next page starts.

    The position is None if this page is the last. If the search times out, the page has fewer versions.
    """
    found: list[Version] = []
    try:
        for version in versions:
            if len(found) == size:
                return found, version.step
            found.append(version)
    except QueryTimeout as timeout:
        return found, timeout.resume_at
    return found, None


def _gap(gap: Gap) -> dict[str, Any]:
    return {"since": gap.since, "until": gap.until, "cause": gap.cause}


def _bytes(text: str) -> bytes:
    return urlsafe_b64decode(text)


def _text(key: bytes) -> str:
    return urlsafe_b64encode(key).decode()


def _path(prefix: bytes) -> list[dict[str, str]]:
    """Return the breadcrumb links for a key prefix, one for each slash-separated component.

    Each link has the component as its ``name``, and the prefix up to that component as its ``key``.
    """
    found, begin = [], 0
    while begin < len(prefix):
        end = prefix.find(SLASH, begin + 1) + 1 or len(prefix)
        found.append({"name": format_key(prefix[begin:end]), "key": _text(prefix[:end])})
        begin = end
    return found


def _entry(entry: Entry, length: int) -> dict[str, Any]:
    name = {"name": format_key(entry.name[length:]) or "(key equal to this prefix)", "key": _text(entry.name)}
    if entry.keys:
        return {**name, "count": entry.keys, "is_more": False}
    return {**name, "size": entry.size, "what": entry.what, "step": entry.step}


def _version(version: Version) -> dict[str, Any]:
    return {
        **{"step": version.step.number, "revision": version.revision, "moment": version.moment},
        **{"is_dated": version.is_dated, "size": max(version.size, 0), "is_deleted": version.is_deleted},
    }
