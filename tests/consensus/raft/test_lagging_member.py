"""The leader sends a lagging member a bounded amount of data per iteration, and the member catches up."""

from __future__ import annotations

import pytest

from tests.consensus.raft.cluster import Cluster, Member
from tests.consensus.raft.extension import raftpb

ENTRY = 100_000
BACKLOG = 200
WINDOW = 2 << 20
"""The maximum number of bytes in flight to one member. See raftcore/src/flow.rs."""


def lagging(cluster: Cluster) -> Member:
    """Return the leader of three members. Member 3 has missed the entire backlog."""
    leader = cluster.elect(1)
    cluster.cut_off = {3}
    for number in range(BACKLOG):
        leader.engine.propose([(number.to_bytes(2) * (ENTRY // 2), None)])
        cluster.settle()
    cluster.cut_off = set()
    leader.engine.report_unreachable(3)
    return leader


def in_flight(cluster: Cluster) -> int:
    return sum(len(data) for _, to, data in cluster.sent if to == 3)


def test_data_in_flight_to_a_lagging_member_stays_within_the_flow_control_limit() -> None:
    cluster = Cluster(3)
    leader = lagging(cluster)
    most, send = 0, leader.send

    def watched(messages: list[tuple[int, bytes]]) -> None:
        nonlocal most
        send(messages)
        most = max(most, in_flight(cluster))

    leader.send = watched  # type: ignore[method-assign]
    cluster.tick(3)
    assert cluster.members[3].state == leader.state
    assert 5 * ENTRY < most <= WINDOW


@pytest.mark.parametrize("every", [2, 5, 30])
def test_lost_appends_are_resent(every: int) -> None:
    """The leader is not notified of the loss, so the follower has to request the entries."""
    cluster = Cluster(3)
    leader = lagging(cluster)
    deliver, large = cluster.deliver, 0

    def lossy(at: int = 0) -> None:
        nonlocal large
        large += len(cluster.sent[at][2]) > ENTRY
        if len(cluster.sent[at][2]) > ENTRY and not large % every:
            del cluster.sent[at]
        else:
            deliver(at)

    cluster.deliver = lossy  # type: ignore[method-assign]
    cluster.tick(BACKLOG)
    assert cluster.members[3].state == leader.state


def test_writes_commit_while_a_member_catches_up() -> None:
    """New entries are queued after the backlog, but heartbeats are not."""
    cluster = Cluster(3)
    leader = lagging(cluster)
    cluster.lost = {raftpb.MsgAppResp}
    cluster.tick(2)
    cluster.lost = set()
    leader.engine.propose([(b"later", "later")])
    cluster.tick(5)
    assert leader.answered == ["later"]
    assert cluster.members[3].state == leader.state
