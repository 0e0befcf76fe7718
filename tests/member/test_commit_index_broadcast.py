"""Followers learn of a commit soon after the clients do, from the next append if there is one."""

from __future__ import annotations

import pytest

from pyetcd.consensus.raft.wal_records import Entry
from pyetcd.member.commit_index_broadcast import MAX_DELAY, CommitBroadcaster
from pyetcd.member.proposal import Proposal
from tests.member.stepped import SteppedLoop

OWN = [Entry(2, 5, 0, b"", "a client of this member")]


class World:
    def __init__(self) -> None:
        self.loop = SteppedLoop()
        self.told: list[float] = []
        self.told_first = 0
        self.news = CommitBroadcaster(self.loop, self.tell_first, lambda: self.told.append(self.loop.time))

    def tell_first(self) -> None:
        self.told_first += 1

    def put(self, after: float, entries: list[Entry] = OWN) -> float:
        """Return how long the followers wait for the commit index if no append carries the index."""
        self.loop.advance(after)
        self.news.proposed()
        self.told.clear()
        committed = self.loop.time
        self.news.committed(entries)
        self.loop.advance(3 * MAX_DELAY)
        return self.told[0] - committed


def test_commit_index_is_sent_to_followers_immediately_when_writes_are_infrequent() -> None:
    world = World()
    assert [world.put(after=1.0) for _ in range(3)] == [0.0] * 3


def test_during_continuous_writes_the_leader_sends_the_commit_index_with_the_next_append() -> None:
    world = World()
    for _ in range(5):
        world.news.committed(OWN)
        world.loop.advance(MAX_DELAY / 5)
        world.news.proposed()
    assert len(world.told) == 1  # at the first commit, no further proposal was expected yet
    world.news.committed(OWN)
    end = world.loop.time
    world.loop.advance(1.0)
    assert world.told[1:] == [pytest.approx(end + MAX_DELAY, abs=MAX_DELAY / 5)]


@pytest.mark.parametrize("entries", [[Entry(2, 5, 0, b"of another member's client")], OWN * 100])
def test_commit_index_is_broadcast_immediately_after_a_forwarded_proposal_or_a_large_batch(
    entries: list[Entry],
) -> None:
    world = World()
    world.news.committed(OWN)
    assert world.put(MAX_DELAY / 5, entries) == 0.0


def test_leader_broadcasts_the_commit_index_before_it_returns_an_auth_token() -> None:
    """The client may use its token on any member immediately.

    etcd members reject the token until they apply the entry.
    """
    world = World()
    for after in (1.0, MAX_DELAY / 5, MAX_DELAY / 5):
        world.loop.advance(after)
        world.news.proposed()
        login = Proposal("authenticate", None, lambda _: None, 0.0)
        world.news.committed([Entry(2, 5, 0, b"", login)])
    assert (world.told_first, world.told) == (3, [])
