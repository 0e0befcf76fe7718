"""Watchers receive every revision exactly once when a snapshot replaces the store."""

from __future__ import annotations

from itertools import islice

import pytest

from pyetcd.state.watch import incremental_delivery
from tests.state.watch.store_with_hub import World

KEYS = (b"a", b"b", b"c")
DELETION = 2 + len(KEYS)


@pytest.mark.parametrize("slices", range(1, 9))
def test_watchers_get_each_event_once_if_a_snapshot_is_installed_during_event_delivery(
    slices: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(incremental_delivery, "SLICE_WORK", 0)
    world = World()
    for key in KEYS:
        world.put(key)
    for key in KEYS:
        world.stream.create(key)
    world.said()
    changes = world.store.delete_range(b"a", b"z")
    list(islice(world.hub.notify_steps(DELETION, changes), slices))
    world.store.put(b"a", b"from the snapshot")
    world.hub.on_store_replaced(DELETION)
    world.sync()
    heard: dict[int, list[str]] = {}
    for watch_id, revisions, _ in world.said():
        heard.setdefault(watch_id, []).extend(revisions.split())
    assert heard == {0: [str(DELETION), str(DELETION + 1)], 1: [str(DELETION)], 2: [str(DELETION)]}
    assert not world.hub.notifying, "the hub must respond to progress requests again"
