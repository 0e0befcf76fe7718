"""Applies the transactions of another store (the source) to the local store, with the same revision numbers.

The functions in this module also report every key whose new KeyValue differs from the source's KeyValue. A difference
means that the stores have diverged. For example, the local store computes each key's create revision and version
itself, so a missed change shows up as a different create revision or version.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from pyetcd.pb.kv_pb2 import Event
from pyetcd.state.mvcc.key_value_codec import body_of
from pyetcd.state.mvcc.range_types import Change
from pyetcd.state.mvcc.store import Store

DELETE: Final = 1
SLICE: Final = 200
"""The number of events replayed per time slice, which takes about 2 ms."""


def replay_revision(store: Store, main: int, events: Iterable[Event]) -> tuple[list[Change], list[bytes]]:
    """Apply one revision of another store (the source) to ``store``.

    Args:
        main: The revision number, which becomes the current revision of ``store``. Revision numbers may be skipped.
        events: The revision's events in the source, in sub-revision order.

    Returns:
        ``(changes, diverged_keys)``. ``changes`` lists the applied changes. A key is in ``diverged_keys`` if a put
            produced a different KeyValue than in the source, or if a delete did not find the key.

    Raises:
        ValueError: If ``main`` is not after the current revision of ``store``.
    """
    changes: list[Change] = []
    diverged: list[bytes] = []
    for _ in replay_steps(store, main, events, changes, diverged):
        pass
    return changes, diverged


def replay_steps(
    store: Store, main: int, events: Iterable[Event], changes: list[Change], diverged: list[bytes]
) -> Iterator[None]:
    """Apply one revision of another store (the source), and yield periodically so that other requests can run.

    Args:
        store: The store to change. Pass a working copy (``RevisionDraft.store``), so that readers do not see a partial
            revision.
        main: The number of the revision.
        events: The revision's events in the source.
        changes: A list to which this function appends each applied Change. If a key changes twice, the ``prev``
            attribute of both changes holds the key's state before the revision.
        diverged: A list to which this function appends each key that has diverged from the source. A key has diverged
            if a put produces a different KeyValue, or if a delete does not find the key.
    """
    if main <= store.revision:
        raise ValueError(f"cannot replay revision {main}: it is not after the current revision {store.revision}")
    before: dict[bytes, bytes | None] = {}
    for event in events:
        change = _replay_event(store, main, len(changes), event)
        if change is None:
            diverged.append(event.kv.key)
            continue
        if not change.deleted and body_of(change.kv) != event.kv.SerializeToString():
            diverged.append(event.kv.key)
        change.prev = before.setdefault(change.key, change.prev)
        changes.append(change)
        if not len(changes) % SLICE:
            yield
    store.revision = main


def _replay_event(store: Store, main: int, sub: int, event: Event) -> Change | None:
    """Apply one event, and return the resulting Change. Return None if the event deletes a key that does not exist."""
    kv = event.kv
    if event.type != DELETE:
        return store.write(kv.key, kv.value, kv.lease, main, sub)
    erased = store.erase(kv.key, b"", main, sub)
    return erased[0] if erased else None
