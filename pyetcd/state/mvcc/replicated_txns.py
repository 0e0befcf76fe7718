"""Replays the transactions of a source store on the local store, with the same revision numbers.

The local store computes the create revision and the version of each key itself. If the replay has missed a change,
those two fields differ from the fields in the source store. The replay functions therefore compare each written
KeyValue with the source's KeyValue, and return every key that differs.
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
    """Apply the events of revision ``main`` in sub-revision order, and make ``main`` the current revision.

    The events come from another store (the source). Return the changes, and the keys for which ``store`` has diverged
    from the source. A key has diverged if a put produces a KeyValue that differs from the event's KeyValue, or if a
    delete does not find the key.

    ``main`` may be more than one revision ahead of the store. Raises ValueError if ``main`` is not after the store's
    revision.
    """
    changes: list[Change] = []
    different: list[bytes] = []
    for _ in replay_steps(store, main, events, changes, different):
        pass
    return changes, different


def replay_steps(
    store: Store, main: int, events: Iterable[Event], changes: list[Change], different: list[bytes]
) -> Iterator[None]:
    """Replay a revision as ``replay_revision`` does, but yield periodically so that other requests can run.

    Each applied change is appended to ``changes``. Each key that has diverged from the source store (see
    ``replay_revision``) is appended to ``different``.

    Readers must not see a partial revision, so pass ``RevisionDraft.store`` (pending_revision.py) as ``store``. That
    Store is a working copy whose changes stay invisible until the revision is complete.

    The ``prev`` of a change is the state before the transaction, even if the key changes twice in the transaction.
    """
    if main <= store.revision:
        raise ValueError(f"cannot replay revision {main}: it is not after the current revision {store.revision}")
    before: dict[bytes, bytes | None] = {}
    for event in events:
        change = _repeat(store, main, len(changes), event)
        if change is None:
            different.append(event.kv.key)
            continue
        if not change.deleted and body_of(change.kv) != event.kv.SerializeToString():
            different.append(event.kv.key)
        change.prev = before.setdefault(change.key, change.prev)
        changes.append(change)
        if not len(changes) % SLICE:
            yield
    store.revision = main


def _repeat(store: Store, main: int, sub: int, event: Event) -> Change | None:
    """Apply one event, and return the resulting Change. Return None if the event deletes a key that does not exist."""
    kv = event.kv
    if event.type != DELETE:
        return store.write(kv.key, kv.value, kv.lease, main, sub)
    erased = store.erase(kv.key, b"", main, sub)
    return erased[0] if erased else None
