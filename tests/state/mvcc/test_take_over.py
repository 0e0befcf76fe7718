"""Work that is in progress when a snapshot replaces the store does not continue on the new contents."""

import pytest

from pyetcd.errors import Compacted
from pyetcd.state.mvcc.index import Index
from pyetcd.state.mvcc.memory_backend import MemoryBackend
from pyetcd.state.mvcc.range_types import Query
from pyetcd.state.mvcc.rebuild_index import load
from pyetcd.state.mvcc.store import Store

KEYS = 1500
ALL_KEYS_WRITTEN = 1 + KEYS


def store_with_history(rounds):
    store = Store(MemoryBackend())
    for value in range(rounds):
        for key in range(KEYS):
            store.put(b"%04d" % key, b"%d" % value)
    return store


def compact(store, revision):
    compaction = store.compact(revision)
    while not compaction.step():
        pass


def install_snapshot(store, leader):
    leader.backend.commit()
    index = Index(leader.backend.copy())
    load(index)
    store.backend.replace_contents(index.backend)
    store.replace_contents(index)


def result_of(steps):
    return next(step for step in steps if step is not None)


@pytest.fixture
def follower():
    return store_with_history(rounds=2)


@pytest.fixture
def leader():
    return store_with_history(rounds=3)


def test_compaction_succeeds_if_the_previous_compaction_was_interrupted_by_a_snapshot_installation(follower, leader):
    assert not follower.compact(100).step()
    compact(leader, 100)
    install_snapshot(follower, leader)
    for store in (follower, leader):
        compact(store, 2 * KEYS)
    assert follower.hash_kv(0) == leader.hash_kv(0)
    follower.check()


@pytest.mark.parametrize("count_only", [False, True])
def test_read_in_progress_fails_if_its_revision_is_missing_from_a_newly_installed_snapshot(
    follower, leader, count_only
):
    """The leader compacted that revision before it sent the snapshot."""
    steps = follower.range_steps(Query(b"0", b"9", revision=ALL_KEYS_WRITTEN, count_only=count_only))
    assert next(steps) is None
    compact(leader, leader.revision)
    install_snapshot(follower, leader)
    with pytest.raises(Compacted):
        result_of(steps)


def test_range_read_returns_a_complete_result_even_if_a_snapshot_is_installed_midway(follower, leader):
    """The snapshot still contains the requested revision."""
    steps = follower.range_steps(Query(b"0", b"9", revision=ALL_KEYS_WRITTEN))
    assert next(steps) is None
    install_snapshot(follower, leader)
    assert result_of(steps).count == KEYS


def test_hashkv_interrupted_by_a_snapshot_install_returns_the_same_hash_as_the_leader(follower, leader):
    steps = follower.hash_kv_steps(follower.revision)
    assert next(steps) is None
    revision = follower.revision
    compact(leader, revision - 1)
    install_snapshot(follower, leader)
    assert result_of(steps) == leader.hash_kv(revision)
