"""Recognize the keys of locks and elections. Their candidates share a prefix, and are ordered by create revision."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from pyetcd.pb import kv_pb2 as kvpb


def is_candidate(kv: kvpb.KeyValue) -> bool:
    """Return whether the key is named after its lease, as etcd and its client libraries name a candidate."""
    if not kv.lease:
        return False
    name = kv.key.rpartition(b"/")[2].lower().lstrip(b"0")
    return name in (b"%x" % kv.lease, b"%d" % kv.lease)


def parent(key: bytes) -> bytes:
    """Return the key up to its last slash."""
    return key[: key.rfind(b"/") + 1]


def group_queues(keys: Iterable[bytes]) -> list[list[bytes]]:
    """Group keys by their parent. A lock also waits for the candidates of locks that are nested in its prefix."""
    queues: dict[bytes, list[bytes]] = {}
    outermost = b""
    for key in sorted(keys, key=parent):
        if not (outermost and key.startswith(outermost)):
            outermost = parent(key)
        queues.setdefault(outermost, []).append(key)
    return list(queues.values())


class LeasedKeys:
    """The origin's keys that have a lease. ``candidates`` has the create revision of each recognized candidate."""

    def __init__(self) -> None:
        self.candidates: dict[bytes, int] = {}
        self._others: set[bytes] = set()

    def update(self, key: bytes, kv: kvpb.KeyValue | None) -> None:
        self.candidates.pop(key, None)
        self._others.discard(key)
        if kv is not None and is_candidate(kv):
            self.candidates[key] = kv.create_revision
        elif kv is not None and kv.lease:
            self._others.add(key)

    def possible_locks(self) -> list[bytes]:
        """Return the directories with several leased keys that are not recognized as candidates."""
        counts = Counter(map(parent, self._others.copy()))
        # A read-write lock can have its only reader and its only writer in two subdirectories.
        counts.update([above for each, count in counts.items() if count == 1 and len(above := parent(each[:-1])) > 1])
        return [directory for directory, count in counts.items() if count > 1]
