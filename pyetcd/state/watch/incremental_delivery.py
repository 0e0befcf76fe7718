"""Delivers a revision with very many changes over several event loop iterations.

The events are collected in steps, and then sent to each watcher as one response. Between the steps, clients may send
requests on the same streams, and watchers may be added or canceled.

Only watchers that were up to date when the delivery began receive the revision this way. Any other watcher either
starts at a later revision, or reads this revision from the store's history.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from pyetcd.state.mvcc.bulk_delete import Deletions
from pyetcd.state.mvcc.range_types import Change
from pyetcd.state.watch.registry import WatchRegistry
from pyetcd.state.watch.responses import SharedEvent
from pyetcd.state.watch.watcher import LargeResponse, LargeResponses, Watcher, WatcherState

SLICE_WORK: Final = 1000
"""The work budget of one time slice, about 2 ms. One unit is a key lookup, an event for a watcher, or 512 bytes."""
READ_WORK: Final = 30
"""The work of reading a previous value that is not in memory."""


def notify_in_slices(registry: WatchRegistry, revision: int, changes: Sequence[Change]) -> Iterator[None]:
    """Deliver a revision with many events to the up-to-date watchers.

    This generator yields periodically so that other requests can run. The store must not change until the delivery is
    complete.
    """
    collected = LargeResponses(registry.store.value_loader)
    for wanted in _events_by_watcher(registry, revision, changes):
        collected.add(revision, {watcher: events for watcher, events in wanted.items() if _awaits(watcher, revision)})
        yield
    large = collected.take()
    header = registry.header(revision)
    sent = 0
    while large:
        watcher, response = large.popitem()
        if _awaits(watcher, revision):
            _send_response(registry, watcher, revision, header, response)
        sent += 1 + response.count // 100
        if sent > SLICE_WORK:
            sent = 0
            yield


def _awaits(watcher: Watcher, revision: int) -> bool:
    return revision >= watcher.next_revision and watcher.state is WatcherState.SYNCED


def _send_response(
    registry: WatchRegistry, watcher: Watcher, revision: int, header: bytes, response: LargeResponse
) -> None:
    """Send one watcher the response for a revision with very many changes.

    If the client has too many unread responses, pause the watcher instead. The watcher later reads the revision from
    the history.
    """
    watcher.fast_path = not watcher.has_options
    watcher.next_revision = revision + 1  # so that on_store_replaced does not repeat the revision
    stream = watcher.stream
    if not response.count:
        return
    if stream.full:
        registry.synced.remove(watcher)
        registry.mark_victim(watcher, revision)
        return
    try:
        registry.event_count += response.count
        stream.send_large(watcher, revision, header, response)
    except Exception as error:
        registry.on_failure([stream], error)
    registry.budget.enforce()


def _events_by_watcher(
    registry: WatchRegistry, revision: int, changes: Sequence[Change]
) -> Iterator[dict[Watcher, list[SharedEvent]]]:
    """Find the watchers of each change, and yield dicts that map those watchers to their events.

    Each dict covers the next part of ``changes``. A part is small enough to process without blocking the event loop.
    """
    wanted: dict[Watcher, list[SharedEvent]] = {}
    watching, work = registry.synced.watchers_of, 0
    keys: Sequence[bytes] | None = changes.keys if type(changes) is Deletions else None
    for at in range(len(changes)):
        work += 1
        sets = watching(changes[at].key if keys is None else keys[at])
        if sets:
            change = changes[at]
            event = registry.live_event(revision, change, sets)
            work += 0 if event.change is change else READ_WORK
            work += (len(event.change.kv) + len(event.change.prev or b"")) // 512
            for watcher_set in sets:
                work += len(watcher_set)
                for watcher in watcher_set:
                    wanted.setdefault(watcher, []).append(event)
        if work > SLICE_WORK:
            yield wanted
            wanted, work = {}, 0
    yield wanted
