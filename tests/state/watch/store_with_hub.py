"""A store with a watch hub and one stream, which the test steps manually."""

from __future__ import annotations

from typing import Any

from pyetcd.state.mvcc.memory_backend import MemoryBackend
from pyetcd.state.mvcc.store import Store
from pyetcd.state.mvcc.value_cache import ValueCache
from pyetcd.state.watch.hub import WatchHub
from pyetcd.state.watch.stream import WatchStream
from tests.state.watch.recorded_sink import RecordedSink


class World:
    """A store with a watch hub and one stream. By default, it has no value cache.

    The key ``k`` is written ``puts`` times, so the revision is ``puts`` + 1.
    """

    def __init__(self, puts: int = 0, cache_bytes: int = 0, **options: int) -> None:
        self.store = Store(MemoryBackend(), ValueCache(cache_bytes))
        self.hub = WatchHub(self.store, **options)  # type: ignore[arg-type]
        self.sink = RecordedSink()
        self.stream = WatchStream(self.hub, self.sink)
        self.now = 0.0
        for _ in range(puts):
            self.put()

    def put(self, key: bytes = b"k", value: bytes = b"v") -> None:
        change = self.store.put(key, value)
        self.hub.notify(self.store.revision, (change,))
        self.hub.flush()

    def delete(self, key: bytes = b"k", end: bytes = b"") -> None:
        changes = self.store.delete_range(key, end)
        self.hub.notify(self.store.revision, changes)
        self.hub.flush()

    def compact(self, revision: int) -> None:
        compaction = self.store.compact(revision)
        while not compaction.step():
            pass

    def sync(self) -> None:
        while (delay := self.hub.sync_step(self.now)) is not None:
            self.now += delay
        self.hub.check()

    def said(self) -> list[tuple[Any, ...]]:
        """Return the watch ID, the flags or event revisions, and the header revision of each new response."""
        lines = []
        for r in self.sink.take():
            flags = [name for name in ("created", "canceled", "fragment") if getattr(r, name)]
            flags += [f"compact={r.compact_revision}"] if r.compact_revision else []
            flags += [r.cancel_reason] if r.cancel_reason else []
            revisions = [str(event.kv.mod_revision) for event in r.events]
            lines.append((r.watch_id, " ".join(flags + revisions), r.header.revision))
        return lines
