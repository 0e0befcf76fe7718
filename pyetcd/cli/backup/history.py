"""The ``pyetcd backup history`` command, which prints the archived changes to a key or a prefix."""

from __future__ import annotations

import argparse
import json
import math
import os
import sys
from base64 import b64encode
from collections.abc import Iterator

from pyetcd.backup.archive import Archive, with_archive
from pyetcd.backup.history import KeyChange, read_key_history
from pyetcd.backup.times import format_time, format_utc_time, now, parse_time
from pyetcd.backup.value_format import HIDDEN, cut, difference, format_key, format_value, is_secret
from pyetcd.cli.backup.archive import open_storage
from pyetcd.server.datadir.state_at_revision import key_rows

NOT_FOUND = 1
LINES = 200
"""The maximum number of lines that are shown for one change. The JSON output is not truncated."""


def show_history(args: argparse.Namespace) -> int:
    """Print the matching changes, and return 1 if there are none. Raises BackupError, BrokenFile or OSError."""
    current_time = now()
    since = parse_time(args.since, current_time) if args.since else 0
    until = parse_time(args.until, current_time) if args.until else math.inf
    changes = with_archive(open_storage(args), lambda archive: _changes(archive, args))
    lines = _as_json(changes, args.show_secrets) if args.json else _as_text(changes, args.show_secrets)
    exit_status = NOT_FOUND
    for change, line in zip(changes, lines, strict=True):
        if since <= change.moment <= until:
            print(line)
            exit_status = 0
    if exit_status == NOT_FOUND:
        print(_describe_no_match(args, len(changes)), file=sys.stderr)
    return exit_status


def _describe_no_match(args: argparse.Namespace, count: int) -> str:
    key = format_key(os.fsencode(args.key))
    if count:
        return f"no changes to {key} found in the selected time range; the archive has {count} outside that range"
    if args.prefix:
        return f"no keys with the prefix {key} found in the archive"
    return f"key {key} not found in the archive. To include all keys that begin with this text, add --prefix"


def _changes(archive: Archive, args: argparse.Namespace) -> list[KeyChange]:
    key = os.fsencode(args.key)
    return list(read_key_history(archive, lambda each: each.startswith(key) if args.prefix else each == key, key_rows))


def _as_text(changes: list[KeyChange], show_secrets: bool) -> Iterator[str]:
    """Yield the text of each change: a header line, followed by the value or its difference from the previous value."""
    before: dict[bytes, list[str]] = {}
    for change in changes:
        kv = change.kv
        timestamp = format_time(change.moment) if change.moment else "before the archive"
        what = "deleted" if change.is_delete else f"version {kv.version}"
        header = f"{timestamp:<25}revision {change.revision:<9} {format_key(kv.key)}  {what}"
        value = [] if change.is_delete else format_value(kv.key, kv.value, show_secrets=show_secrets)
        shown_value = cut(list(difference(before.get(kv.key, []), value)), LINES) if value else []
        yield "\n    ".join([header, *shown_value])
        before[kv.key] = value


def _as_json(changes: list[KeyChange], show_secrets: bool) -> Iterator[str]:
    for change in changes:
        kv, hidden = change.kv, is_secret(change.kv.key) and not show_secrets
        fields = {
            "at": format_utc_time(change.moment) if change.moment else None,
            "revision": change.revision,
            "key": b64encode(kv.key).decode(),
            "deleted": change.is_delete,
        }
        if not change.is_delete:
            value = HIDDEN if hidden else b64encode(kv.value).decode()
            fields |= {"version": kv.version, "create_revision": kv.create_revision, "lease": kv.lease, "value": value}
        yield json.dumps(fields)
