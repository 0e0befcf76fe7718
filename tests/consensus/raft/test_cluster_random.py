"""Raft's invariants hold at every step in clusters of three and five members under random faults (see cluster.py).

Messages are lost, reordered and delayed. Writes are slow, and members crash between any two steps. At the end, all
members run and converge to the same state.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress

import pytest

from pyetcd.consensus.raft.conf_change import ConfChange, ConfChangeType, encode_conf_change
from pyetcd.errors import NoLeader
from tests.consensus.raft.cluster import Cluster, Member
from tests.consensus.raft.etcd_raft import Library, library
from tests.consensus.raft.etcd_raft_member import EtcdRaftMember

__all__ = ["library"]  # re-exports the fixture

SEEDS = range(int(os.environ.get("PYETCD_RAFT_SEEDS", "12")))
STEPS = 6000


def propose(cluster: Cluster, member: Member) -> None:
    number = len(cluster.written)
    with suppress(NoLeader):
        member.engine.propose([(b"%d of %d" % (number, member.id), number)])


def deliver(cluster: Cluster, _: Member) -> None:
    """Deliver one message, which is usually the oldest."""
    if cluster.sent:
        cluster.deliver(cluster.random.choice((0, 0, 0, cluster.random.randrange(len(cluster.sent)))))


def lose(cluster: Cluster, _: Member) -> None:
    if cluster.sent:
        sender, to, message = cluster.sent.pop(cluster.random.randrange(len(cluster.sent)))
        cluster.members[sender].engine.report_unreachable(to)
        if message.startswith(b"\x08\x07"):
            cluster.members[sender].engine.report_snapshot(to, False)


def cut_off(cluster: Cluster, member: Member) -> None:
    """Partition the member, or heal the existing partition."""
    cluster.cut_off = set() if cluster.cut_off else {member.id}


def transfer(cluster: Cluster, member: Member) -> None:
    member.engine.transfer_leader(cluster.random.randrange(len(cluster.members)) + 1)


def rumour(cluster: Cluster, member: Member) -> None:
    """Report that the process of a random member has exited, which may or may not be true."""
    member.engine.peer_exited(cluster.random.randrange(len(cluster.members)) + 1)


def change(cluster: Cluster, member: Member) -> None:
    """Propose to add the last member as a learner or a voter, or to remove that member."""
    kind = cluster.random.choice(list(ConfChangeType))
    data = encode_conf_change(ConfChange(kind, max(cluster.members), b"{}", len(cluster.written)))
    with suppress(NoLeader):
        member.engine.propose_conf_change(data)


ACTIONS: dict[Callable[[Cluster, Member], object], int] = {
    deliver: 400,
    lambda _, member: member.turn(): 300,
    lambda _, member: member.write(): 500,
    lambda _, member: member.apply(): 300,
    lambda _, member: member.engine.tick(): 60,
    propose: 200,
    lose: 10,
    lambda _, member: member.checkpoint(): 20,
    lambda _, member: member.start(): 3,
    cut_off: 2,
    transfer: 1,
    rumour: 5,
    change: 5,
}


@pytest.mark.parametrize("size", [3, 5])
@pytest.mark.parametrize("seed", SEEDS)
def test_raft_invariants_hold_under_random_faults(seed: int, size: int) -> None:
    live_through(Cluster(size, seed))


@pytest.mark.all
@pytest.mark.parametrize("officials", [(2,), (2, 3)])
@pytest.mark.parametrize("seed", [*SEEDS[:3], *(pytest.param(seed, marks=pytest.mark.release) for seed in SEEDS[3:])])
def test_raft_invariants_hold_in_a_mixed_cluster_with_etcd_raft(
    seed: int, officials: tuple[int, ...], library: Library
) -> None:
    cluster = Cluster(3, seed)
    for id in officials:
        cluster.members[id] = EtcdRaftMember(id, cluster, library)
    live_through(cluster)


def live_through(cluster: Cluster) -> None:
    cluster.settle()
    cluster.join(len(cluster.members) + 1)
    members = list(cluster.members.values())
    actions, weights = list(ACTIONS), list(ACTIONS.values())
    for action in cluster.random.choices(actions, weights, k=STEPS):
        action(cluster, cluster.random.choice(members))
    cluster.cut_off.clear()
    cluster.tick(200)
    members[0].engine.propose([(b"the last", "the last")])
    cluster.tick(1)
    assert "the last" in members[0].answered
    voters = members[0].state.members.voters
    assert len({cluster.members[id].state for id in voters}) == 1
