"""Proposals that arrive while a batch is being replicated share the next batch, and never wait long."""

from __future__ import annotations

import pytest

from pyetcd.member.proposal_pacing import MAX_WAIT
from pyetcd.pb import raft_pb2
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.apply.result import ApplyResult
from tests.member.stepped_cluster import TICK, SteppedCluster


def put(node):
    return node.propose("put", rpc.PutRequest(key=b"k", value=b"v"))


def batches(cluster, kind, to):
    """Return the number of entries in each message of one type, for the messages that have entries."""
    messages = [raft_pb2.Message.FromString(message) for message in cluster.sent]
    return [len(each.entries) for each in messages if (each.type, each.to) == (kind, to) and each.entries]


def advance(cluster, seconds):
    for node in cluster.nodes.values():
        node.loop.advance(seconds)
    cluster.settle()


@pytest.fixture
def cluster():
    """A cluster in which every member has seen a quick replication, and whose messages now take one millisecond."""
    cluster = SteppedCluster()
    for node in cluster.nodes.values():
        put(node)
        cluster.run(TICK)
    cluster.delay = 0.001
    cluster.sent.clear()
    return cluster


@pytest.mark.parametrize(("member", "kind", "to"), [(1, raft_pb2.MsgApp, 2), (2, raft_pb2.MsgProp, 1)])
def test_proposals_that_arrive_while_a_batch_is_replicating_are_sent_together_in_the_next_batch(
    cluster, member, kind, to
):
    results = []
    for _ in range(4):
        results.append(put(cluster.nodes[member]))
        cluster.settle()
    assert batches(cluster, kind, to) == [1]
    for _ in range(8):
        advance(cluster, 0.001)
    assert batches(cluster, kind, to) == [1, 3]
    assert [type(result) for (result,) in results] == [ApplyResult] * 4


def test_leader_batches_forwarded_proposals_and_its_own_proposal_into_one_append_message(cluster):
    for node in cluster.nodes.values():
        put(node)
    cluster.settle()
    advance(cluster, 0.001)
    put(cluster.first)
    for _ in range(4):
        advance(cluster, 0.001)
    assert batches(cluster, raft_pb2.MsgApp, 2) == [1, 3]


@pytest.mark.parametrize(("member", "kind", "to"), [(1, raft_pb2.MsgApp, 2), (2, raft_pb2.MsgProp, 1)])
def test_member_sends_a_queued_proposal_after_a_timeout_if_the_previous_proposal_is_lost(cluster, member, kind, to):
    cluster.lost = {kind}
    for _ in range(2):
        put(cluster.nodes[member])
        cluster.settle()
    advance(cluster, MAX_WAIT)
    assert batches(cluster, kind, to) == [1, 1]


def test_lost_proposal_does_not_delay_later_proposals(cluster):
    """The proposals after the lost proposal all succeed."""
    cluster.lost, cluster.delay = {raft_pb2.MsgProp}, 0.0
    put(cluster.second)
    cluster.run(TICK)
    cluster.lost = set()
    for _ in range(3):
        result = put(cluster.second)
        cluster.settle()
        advance(cluster, 0)
        assert len(result) == 1


def test_proposals_are_not_delayed_for_batching_when_network_latency_is_high():
    cluster = SteppedCluster(elect=False)
    cluster.delay = TICK / 2
    cluster.first.member.engine.campaign()
    cluster.run_until(lambda: cluster.first.member.leadership.is_primary)
    put(cluster.first)
    cluster.run(5 * TICK)
    cluster.sent.clear()
    for _ in range(3):
        put(cluster.first)
        cluster.settle()
    assert batches(cluster, raft_pb2.MsgApp, 2) == [1, 1, 1]
