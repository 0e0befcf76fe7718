"""Watchers of a member that receives a snapshot (docs/protocol/watch.md#watching-a-cluster)."""

from __future__ import annotations

from tests.state.watch.store_with_hub import World


def receive_snapshot(world: World, puts: int, compaction: int = 0) -> None:
    """Advance the store without notifying the hub, as a snapshot does."""
    known = world.store.revision
    for _ in range(puts):
        world.store.put(b"k", b"v")
    if compaction:
        world.compact(compaction)
    world.hub.on_store_replaced(known)
    world.sync()


def test_watchers_receive_each_missed_event_once_after_a_snapshot_is_installed() -> None:
    world = World(puts=1)
    world.stream.create(b"k")
    world.stream.create(b"k", start_revision=7)
    world.said()
    receive_snapshot(world, puts=3)
    assert world.said() == [(0, "3 4 5", 5)]
    world.put()
    world.put()
    assert sorted(world.said()) == [(0, "6", 6), (0, "7", 7), (1, "7", 7)]


def test_installing_a_compacted_snapshot_cancels_only_the_watchers_that_need_the_compacted_revisions() -> None:
    world = World(puts=1)
    world.stream.create(b"quiet")
    world.stream.create(b"k", start_revision=5)
    world.said()
    receive_snapshot(world, puts=3, compaction=4)
    assert world.said() == [(0, "canceled compact=4", 0), (1, "5", 5)]


def test_synced_watcher_is_not_canceled_by_a_snapshot_from_a_leader_that_has_compacted() -> None:
    world = World()
    world.stream.create(b"quiet")
    for _ in range(4):
        world.put()
    world.said()
    receive_snapshot(world, puts=3, compaction=4)
    world.put(b"quiet")
    assert world.said() == [(0, "9", 9)]
