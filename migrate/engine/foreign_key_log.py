"""Store a set of foreign keys that is too large to rewrite with every state file."""

from __future__ import annotations

import json
from contextlib import suppress
from pathlib import Path

from pyetcd.base.durable_files import append_line

FILE_NAME = "foreign-keys.jsonl"


class ForeignKeyLog:
    """Each line has a revision of the destination, and the keys in hex that entered or left the set until then.

    The file is not synced. Without it, every key counts as possibly foreign, which is the cautious error.
    """

    def __init__(self, directory: Path) -> None:
        self._path = directory / FILE_NAME
        self._keys: set[bytes] = set()
        self._revision = 0
        self._room = 0  # The number of entries that may be appended before the file is rewritten.

    def save(self, revision: int, keys: set[bytes]) -> None:
        room, self._room = self._room, 0  # After a failure, the file is rewritten.
        with suppress(OSError):
            if room <= 0:
                self._path.unlink(missing_ok=True)
                self._keys, room = set(), 3 * len(keys)
            if (changed := keys ^ self._keys) or revision != self._revision:
                append_line(self._path, json.dumps([revision, [key.hex() for key in changed]]))
                room -= len(changed) + 1
            self._keys ^= changed
            self._revision, self._room = revision, room

    def load(self, revision: int) -> set[bytes]:
        """Return the keys that were saved with ``revision``, or an empty set if the file lacks that revision."""
        keys, reached = set[bytes](), 0
        with suppress(OSError, ValueError, TypeError), self._path.open() as file:
            for at, changed in map(json.loads, file):
                if at > revision:
                    break
                keys ^= set(map(bytes.fromhex, changed))
                reached = at
        return keys if reached == revision else set()
