"""The in-memory Raft log retains the entries that lagging members need."""

from __future__ import annotations

from pyetcd.server.peers.raft_log_retention import RaftLogRetention


def test_raft_log_is_not_compacted_while_a_lagging_member_loads_a_snapshot() -> None:
    """With a short fixed retention time, the leader would send one snapshot after another."""
    tail, matched = RaftLogRetention(10), {1: 1000, 2: 3}
    assert tail.next_truncation(500, 0.0, lambda: matched) == 490
    assert tail.next_truncation(510, 0.0, lambda: matched) is None  # too few entries to be worth compacting
    tail.snapshot_started(2, 1.0)
    assert tail.next_truncation(900, 1.0, lambda: matched) is None
    tail.snapshot_sent(2, True, 2.0)
    assert tail.next_truncation(1000, 100.0, lambda: matched) is None
    matched[2] = 600  # the member has loaded the snapshot, and is still writing the next entries to its slow disk
    assert tail.next_truncation(1000, 101.0, lambda: matched) is None
    matched[2] = 990
    assert tail.next_truncation(1000, 102.0, lambda: matched) == 990


def test_raft_log_compaction_resumes_when_a_snapshot_transfer_is_abandoned() -> None:
    tail = RaftLogRetention(10)
    tail.snapshot_started(2, 1.0)
    tail.snapshot_sent(2, False, 2.0)
    assert tail.next_truncation(1000, 3.0, lambda: {2: 3}) == 990
    tail.snapshot_started(2, 3.0)
    tail.snapshot_sent(2, True, 4.0)
    assert tail.next_truncation(2000, 5.0, lambda: {2: 3}) is None
    assert tail.next_truncation(2000, 1000.0, lambda: {2: 3}) == 1990
    tail.snapshot_started(2, 1000.0)
    # the member was removed, or this member is no longer the leader
    assert tail.next_truncation(3000, 1002.0, dict) == 2990


def test_raft_log_is_kept_longer_for_a_member_whose_snapshot_took_longer_to_transfer() -> None:
    tail = RaftLogRetention(10)
    tail.snapshot_started(2, 0.0)
    tail.snapshot_sent(2, True, 1000.0)
    assert tail.next_truncation(2000, 3000.0, lambda: {2: 3}) is None
    assert tail.next_truncation(2000, 5000.0, lambda: {2: 3}) == 1990


def test_leader_keeps_log_entries_for_30_seconds_after_a_snapshot_transfer_if_the_follower_is_down() -> None:
    tail = RaftLogRetention(10, is_connected=lambda _: False)
    tail.snapshot_started(2, 0.0)
    tail.snapshot_sent(2, True, 1.0)
    assert tail.next_truncation(2000, 30.0, lambda: {2: 3}) is None
    assert tail.next_truncation(2000, 31.0, lambda: {2: 3}) == 1990


def test_large_entries_are_truncated_by_size_unless_a_connected_peer_needs_them() -> None:
    matched = {2: 15, 3: 1}
    tail = RaftLogRetention(5000, is_connected=lambda member: member == 2, kept_bytes=10_000)
    for applied in range(1, 51):
        tail.record_size(applied, 1000 * applied)
    assert tail.next_truncation(50, 0.0, lambda: matched) == 15
    assert tail.next_truncation(50, 0.0, lambda: matched) is None
    matched[2] = 50
    tail.snapshot_started(3, 0.0)
    assert tail.next_truncation(50, 0.0, lambda: matched) is None
    tail.snapshot_sent(3, False, 0.0)
    assert tail.next_truncation(50, 0.0, lambda: matched) == 40
