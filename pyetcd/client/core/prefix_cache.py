"""A cache of all keys with a prefix, kept up to date by a watch."""

from __future__ import annotations

import logging
from collections.abc import Callable, ItemsView, Iterable, Iterator, KeysView, Mapping, ValuesView
from contextlib import AbstractContextManager
from inspect import isawaitable
from typing import Generic, TypeVar

from pyetcd import errors

from .backoff import backoff_delays, delay_after
from .failures import NotHeld
from .key_codec import Text, to_bytes
from .key_value_types import Item
from .pagination import RangePaginator
from .restore_detection import Fingerprint, fingerprint
from .session import Namespace
from .snapshot_dict import Marker, SnapshotDict, Update
from .transport import Task
from .watching import ResumingWatch

V = TypeVar("V")
OnChange = Callable[[str, V | None], object]
MAX_BACKOFF_SECONDS = 10.0  # maximum backoff in seconds after the server rejects a request


def ignore(key: str, value: object) -> None:
    """Do nothing. This function is the ``on_change`` callback for a cache whose user needs no notifications."""


log = logging.getLogger("pyetcd.client")


class SkipValue(ValueError):
    """The exception that a cache's ``load`` function raises to exclude a value from the cache."""


class PrefixCache(Generic[V]):
    """A cache of all keys with a prefix.

    It maps each key, without the prefix, to its decoded value. ``guard`` is a reentrant lock that protects the
    contents. The constructor also takes three callbacks:

    - ``load(raw)`` decodes a value.
    - ``on_update()`` is called once after each update.
    - ``on_change(key, value)`` is then called for each changed key. ``value`` is None for a deletion. If the callback
      returns an awaitable, the cache awaits it.
    """

    def __init__(
        self,
        space: Namespace,
        prefix: Text,
        load: Callable[[bytes], V],
        on_change: OnChange[V],
        on_update: Callable[[], None],
        guard: AbstractContextManager[object],
    ) -> None:
        self._data = SnapshotDict[V](guard)
        self.cancel_finalizer: Callable[[], object] = lambda: None
        self._space, self._prefix = space, to_bytes(prefix)
        self._load, self._on_change, self._on_update = load, on_change, on_update
        self._fingerprints: dict[str, Fingerprint] = {}
        self._watching: ResumingWatch | None = None
        self._task: Task | None = None
        self._closed = False
        self._retries = backoff_delays(space.session.transport.random, MAX_BACKOFF_SECONDS)

    async def open(self) -> None:
        """Fill the cache from the server, and start watching for changes.

        Raises EtcdError if the read fails. Exceptions from the user's decoding function ``load`` also propagate, except
        for SkipValue, which only skips the key.
        """
        found, revision = await self._read()
        loaded = {}
        for key, item in found.items():
            try:
                loaded[key] = self._load(item.value)
            except SkipValue as error:
                log.warning("skipping key %s: %s", item.key, error)
        self._data.apply(loaded.items())
        self._fingerprints = {key: fingerprint(item) for key, item in found.items()}
        self._watch(revision)

    def start_watching(self) -> None:
        """Start a background task that keeps the cache up to date.

        The caller must first fill the cache by calling ``open``.
        """
        self._task = self._space.session.transport.start(self._watch_loop())

    def contents(self) -> SnapshotDict[V]:
        """Return the latest contents of the cache.

        Raises ClientClosed in a forked child, where the cache is never updated.
        """
        self._space.session.check_not_forked()
        return self._data

    async def close(self) -> None:
        """Stop updating the cache. The last contents remain readable."""
        if self._space.session.is_inherited:  # the parent process owns this resource
            return
        self.cancel_finalizer()
        self.stop_watching()
        if self._task is not None:
            self._task.cancel()

    def stop_watching(self) -> None:
        """Cancel the watch, which ends the background task."""
        self._closed = True
        if self._watching is not None:
            self._watching.close()

    def _watch(self, revision: int) -> None:
        self._watching = ResumingWatch(
            self._space,
            self._space.names.prefix_range(self._prefix),
            after=revision,
            rereads=True,
            known=self._fingerprints.values,
        )
        if self._closed:  # another thread called ``close`` and closed only the previous watch
            self._watching.close()

    async def _read(self) -> tuple[dict[str, Item], int]:
        """Read all items under the prefix. Return the items by key, together with the revision of the read."""
        pages = RangePaginator(self._space, self._prefix)
        found = {}
        while page := await pages.next_page(background=self._watching is not None):
            found.update({self._relative_key(item): item for item in page})
        return found, pages.revision

    def _relative_key(self, item: Item) -> str:
        return to_bytes(item.key)[len(self._prefix) :].decode("utf-8", "surrogateescape")

    async def _watch_loop(self) -> None:
        """Apply the watched changes to the cache until ``close`` is called."""
        assert self._watching is not None
        while True:
            try:
                while changes := await self._watching.next_batch():
                    await self._apply([(self._relative_key(change.item), change.item) for change in changes])
                return
            except errors.Compacted:
                await self._read_again()
            except errors.EtcdError as error:
                log.warning("the watch on prefix %r failed; retrying: %s", self._prefix, error)
                await self._space.session.transport.pause(next(self._retries))

    async def _read_again(self) -> None:
        """Read all keys from the server again, and update the cache to match.

        This is necessary if a compaction removed events before the cache's watch received them, or after a restore.
        """
        try:
            found, revision = await self._read()
        except errors.EtcdError as error:
            log.warning("reading prefix %r failed; retrying: %s", self._prefix, error)
            await self._space.session.transport.pause(delay_after(error, self._retries))
            return
        deleted = [(key, Item(key, b"", 0, 0, revision, 0)) for key in self._fingerprints if key not in found]
        put = [(key, item) for key, item in found.items() if self._fingerprints.get(key) != fingerprint(item)]
        await self._apply([*deleted, *put])
        self._watch(revision)

    async def _apply(self, changes: Iterable[tuple[str, Item]]) -> None:
        """Apply the changes to the cache atomically, and then run the cache's change callbacks."""
        self._retries = backoff_delays(self._space.session.transport.random, MAX_BACKOFF_SECONDS)
        updates: list[Update[V]] = []
        for key, item in changes:
            if item.version == 0:
                self._fingerprints.pop(key, None)
                updates.append((key, Marker.DELETED))
                continue
            self._fingerprints[key] = fingerprint(item)
            try:
                updates.append((key, self._load(item.value)))
            except Exception as error:  # keep the last valid value
                log.warning(
                    "ignoring the update of key %s at revision %d because its value cannot be loaded: %s",
                    item.key,
                    item.mod_revision,
                    type(error).__name__,  # The message can quote the value.
                )
        self._data.apply(updates)
        self._on_update()
        await self._call_on_change(updates)

    async def _call_on_change(self, updates: Iterable[Update[V]]) -> None:
        for key, value in updates:
            try:
                result = self._on_change(key, None if value is Marker.DELETED else value)
                if isawaitable(result):
                    await result
                    if self._closed:  # a callback that closes the cache is not canceled
                        return
            except Exception:
                log.exception("the on_change callback failed for key %s", key)


class Readable(Mapping[str, V]):
    """A read-only mapping that exposes the contents of a PrefixCache.

    A single read, such as ``items()``, sees either all changes of a revision or none of them.
    """

    _copy: PrefixCache[V] | None = None  # the most recently opened cache

    @property
    def _data(self) -> SnapshotDict[V]:
        if self._copy is None:
            raise NotHeld(
                f"this {type(self).__name__} has not begun loading its keys. Before you read from the mapping, await "
                "it or use it in an `async with` statement"
            )
        return self._copy.contents()

    def __getitem__(self, key: str) -> V:
        return self._data[key]

    def __iter__(self) -> Iterator[str]:
        return iter(self._data.snapshot())

    def __len__(self) -> int:
        return len(self._data)

    def keys(self) -> KeysView[str]:
        return self._data.snapshot().keys()

    def values(self) -> ValuesView[V]:
        return self._data.snapshot().values()

    def items(self) -> ItemsView[str, V]:
        return self._data.snapshot().items()
