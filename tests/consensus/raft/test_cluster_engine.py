"""The guarantees of ClusterEngine, including the cases in which the raft crate alone would lose requests or stop."""

from __future__ import annotations

from collections import Counter

import pytest

from pyetcd.consensus.raft import ConfState, Entry, HardState, Role, SingleNodeEngine, bootstrap_entries
from pyetcd.consensus.raft.conf_change import ConfChange, ConfChangeType, encode_conf_change
from pyetcd.consensus.raft.engine import Engine
from pyetcd.consensus.raft.ready import Ready
from pyetcd.errors import NoLeader
from tests.consensus.raft.cluster import Cluster, Member
from tests.consensus.raft.extension import ClusterEngine, message, raftpb, snapshot

NEW = HardState()


def engine(*entries: Entry, hard_state: HardState = NEW, applied: int = 0, applied_term: int = 0) -> Engine:
    """Return the engine of member 1 in a cluster of members 1, 2 and 3, restarted from the given persisted data."""
    return ClusterEngine(
        1, hard_state, entries, applied,
        applied_term=applied_term, members=ConfState((1, 2, 3)), chance=lambda below: 0,
    )  # fmt: skip


def sent(cluster: Cluster) -> Counter[tuple[int, int]]:
    """Count the in-flight messages by receiver and type."""
    return Counter((to, data[1]) for _, to, data in cluster.sent)


# -- proposals --------------------------------------------------------------------------------------------------------


def test_new_cluster_has_the_same_term_and_indexes_as_etcd() -> None:
    cluster = Cluster(3)
    leader = cluster.elect(1).engine
    assert (leader.term, leader.last_index, leader.commit_index, leader.applied_index) == (2, 4, 4, 4)
    assert {member.engine.leader for member in cluster.members.values()} == {1}


@pytest.mark.parametrize("at", [1, 2])
def test_committed_entry_is_matched_to_its_request_only_on_the_member_that_proposed_it(at: int) -> None:
    """The proposing member is either the leader or a follower that forwards the proposals."""
    cluster = Cluster(3)
    cluster.elect(1)
    requests = [object(), object()]
    cluster.members[at].engine.propose([(b"a", requests[0]), (b"b", requests[1])])
    cluster.settle()
    assert {id: member.answered for id, member in cluster.members.items() if member.answered} == {at: requests}


def test_proposals_and_reads_fail_when_there_is_no_leader() -> None:
    alone = engine()
    with pytest.raises(NoLeader):
        alone.propose([(b"a", None)])
    with pytest.raises(NoLeader):
        alone.propose_conf_change(b"")
    with pytest.raises(NoLeader):
        alone.read_index("read")


def test_proposals_of_one_event_loop_iteration_are_sent_in_one_append_per_follower() -> None:
    cluster = Cluster(3)
    leader = cluster.elect(1)
    for at in (2, 3):
        cluster.members[at].engine.propose([(b"from %d" % at, at)])
        cluster.members[at].turn()
        while cluster.members[at].writes:
            cluster.members[at].write()
    while cluster.sent:
        cluster.deliver()
    leader.engine.propose([(b"own", 1)])
    leader.turn()
    assert sent(cluster) == {(2, raftpb.MsgApp): 1, (3, raftpb.MsgApp): 1}
    cluster.settle()
    assert [member.answered for member in cluster.members.values()] == [[1], [2], [3]]


def test_follower_acknowledges_a_batch_of_appends_once() -> None:
    follower = engine(hard_state=HardState(2, 0, 3), applied=3, applied_term=2)
    for index in (4, 5):
        entries = [raftpb.Entry(Term=2, Index=index)]
        follower.step(message(raftpb.MsgApp, term=2, logTerm=2, index=index - 1, entries=entries))
    ready = follower.ready()
    assert ready is not None
    acknowledged = [raftpb.Message.FromString(data) for _, data in ready.messages_after_persist]
    assert [(one.type, one.index) for one in acknowledged] == [(raftpb.MsgAppResp, 5)]


def test_commit_index_is_sent_with_the_next_append() -> None:
    cluster = Cluster(3)
    leader = cluster.elect(1).engine
    leader.propose([(b"first", 1)])
    persist(leader)
    leader.step(message(raftpb.MsgAppResp, term=leader.term, index=leader.last_index))
    committed = leader.commit_index
    leader.propose([(b"second", 2)])
    appends = [raftpb.Message.FromString(data) for ready in persist(leader) for _, data in ready.messages]
    assert committed == leader.last_index - 1
    assert [(len(one.entries), one.commit) for one in appends] == [(1, committed)] * 2
    leader.broadcast_commit()
    assert persist(leader) == []  # the followers already have the commit index


def test_leader_sends_its_latest_commit_index_when_a_follower_requests_a_read_index() -> None:
    cluster = Cluster(3)
    leader = cluster.elect(1).engine
    leader.propose([(b"only", 1)])
    persist(leader)
    leader.step(message(raftpb.MsgAppResp, term=leader.term, index=leader.last_index))
    assert not any(ready.messages for ready in persist(leader))
    leader.step(message(raftpb.MsgReadIndex, sender=3, entries=[raftpb.Entry(Data=b"a read at a follower")]))
    told = [raftpb.Message.FromString(data) for ready in persist(leader) for _, data in ready.messages]
    assert {(one.to, one.commit) for one in told if one.type == raftpb.MsgApp} == {(2, 5), (3, 5)}


def test_follower_does_not_acknowledge_an_append_that_only_advances_its_commit_index() -> None:
    """The follower does acknowledge an empty append that leaves its commit index unchanged."""
    follower = engine(hard_state=HardState(2, 0, 3), applied=3, applied_term=2)
    follower.step(message(raftpb.MsgApp, term=2, logTerm=2, index=3, commit=3, entries=[raftpb.Entry(Term=2, Index=4)]))
    news = message(raftpb.MsgApp, term=2, logTerm=2, index=4, commit=4)
    answers = []
    for _ in range(3):
        answers.append([data[1] for ready in persist(follower) for _, data in ready.messages_after_persist])
        follower.step(news)
    assert answers == [[raftpb.MsgAppResp], [], [raftpb.MsgAppResp]]
    assert follower.commit_index == 4


def persist(engine: Engine) -> list[Ready]:
    """Persist all pending Ready batches, and return them."""
    batches = []
    while (ready := engine.ready()) is not None:
        engine.persisted(ready)
        batches.append(ready)
    return batches


# -- reads ------------------------------------------------------------------------------------------------------------


def test_reads_wait_until_a_new_leader_commits_an_entry() -> None:
    cluster = Cluster(3)
    cluster.lost = {raftpb.MsgAppResp}
    cluster.elect(1)
    for id in (1, 2):
        cluster.members[id].engine.read_index(id)
    cluster.settle()
    assert not cluster.members[1].reads and not cluster.members[2].reads
    cluster.lost = set()
    cluster.tick(1)
    assert (cluster.members[1].reads, cluster.members[2].reads) == ([(1, 4)], [(2, 4)])


def test_duplicate_heartbeat_response_for_an_old_read_does_not_confirm_a_new_read() -> None:
    """The network duplicates both the old read index request and the heartbeat response that confirmed it.

    The leader may have been paused and replaced since the confirmation was sent.
    """
    cluster = Cluster(3)
    leader, follower = cluster.elect(1), cluster.members[2]

    def sent_by(member: Member, to: int) -> list[bytes]:
        cluster.sent.clear()
        while member.turn() or member.writes:
            member.write()
        return [data for _, receiver, data in cluster.sent if receiver == to]

    follower.engine.read_index("old")
    (question,) = sent_by(follower, to=1)
    leader.engine.step(question)
    (heartbeat,) = sent_by(leader, to=2)
    follower.engine.step(heartbeat)
    (confirmation,) = sent_by(follower, to=1)
    leader.engine.step(confirmation)

    leader.engine.read_index("new")
    sent_by(leader, to=2)
    leader.engine.step(question)
    leader.engine.step(confirmation)
    sent_by(leader, to=2)
    assert not leader.reads
    cluster.tick(1)
    assert ([read for read, _ in leader.reads], [read for read, _ in follower.reads]) == (["new"], ["old"])


def test_lost_read_index_request_is_retried_and_answered_once() -> None:
    cluster = Cluster(3)
    cluster.elect(1)
    follower = cluster.members[2]
    cluster.cut_off = {2}
    follower.engine.read_index("read")
    cluster.settle()
    cluster.cut_off = set()
    cluster.tick(4)
    assert not follower.reads
    cluster.tick(20)
    assert follower.reads == [("read", 4)]


@pytest.mark.parametrize("answered", range(3))
def test_follower_gives_each_read_index_retry_a_new_id_and_completes_the_read_once(answered: int) -> None:
    """The ID is the request context of the Raft message.

    Leaders of etcd 3.5 and 3.6 can serve stale reads if a follower repeats a context.
    """
    cluster = Cluster(3)
    leader, follower = cluster.elect(1), cluster.members[2]
    follower.engine.read_index("read")
    requests: list[bytes] = []
    for _ in range(11):
        while follower.turn() or follower.writes:
            follower.write()
        requests += [data for _, _, data in cluster.sent if data[1] == raftpb.MsgReadIndex]
        cluster.sent = [each for each in cluster.sent if each[2][1] != raftpb.MsgReadIndex]
        leader.engine.tick()
        cluster.settle()
        follower.engine.tick()
    assert len({raftpb.Message.FromString(data).entries[0].Data for data in requests}) == len(requests) == 3
    for data in (requests[answered], *requests):
        leader.engine.step(data)
        cluster.settle()
        assert follower.reads == [("read", 4)]


def test_read_index_responses_from_before_a_restart_are_ignored() -> None:
    """The index in such a response may be older than the new read."""
    cluster = Cluster(3)
    cluster.elect(1)
    follower = cluster.members[2]
    follower.engine.read_index("read")
    follower.turn()
    while follower.writes:
        follower.write()
    follower.start()
    cluster.tick(1)
    assert follower.engine.leader == 1
    follower.engine.read_index("later")
    cluster.settle()
    assert [context for context, _ in follower.reads] == ["later"]


# -- writes -----------------------------------------------------------------------------------------------------------


def test_follower_does_not_apply_a_committed_entry_until_that_entry_is_persisted() -> None:
    follower = engine(hard_state=HardState(2, 0, 3), applied=3, applied_term=2)
    entries = [raftpb.Entry(Term=2, Index=4)]
    follower.step(message(raftpb.MsgApp, term=2, logTerm=2, index=3, commit=4, entries=entries))
    first = follower.ready()
    follower.step(message(raftpb.MsgHeartbeat, term=2, commit=4))
    second = follower.ready()
    assert first is not None and second is not None and not second.must_sync
    follower.persisted(second)
    assert follower.ready() is None
    follower.persisted(first)
    third = follower.ready()
    assert third is not None and [entry.index for entry in third.committed] == [4]


def test_sole_voter_campaigns_only_after_its_log_is_persisted() -> None:
    """A sole voter wins immediately, and treats its own log as stored on a quorum."""
    lone = ClusterEngine(
        1, HardState(2, 0, 3), [], 3, applied_term=2, members=ConfState((1,), (2,)), chance=lambda below: 0
    )
    entries = [raftpb.Entry(Term=2, Index=4)]
    lone.step(message(raftpb.MsgApp, term=2, logTerm=2, index=3, commit=3, entries=entries))
    ready = lone.ready()
    assert ready is not None
    lone.campaign()
    lone.step(message(raftpb.MsgTimeoutNow, term=2))
    for _ in range(30):
        lone.tick()
    assert lone.leader == 2  # the member that sent the entry is still the leader
    lone.persisted(ready)
    lone.tick()
    assert lone.leader == 1


# -- startup ----------------------------------------------------------------------------------------------------------


def test_engine_starts_when_the_hard_state_is_behind_the_applied_index() -> None:
    started = engine(Entry(5, 9), hard_state=HardState(3, 2, 4), applied=8, applied_term=5)
    assert (started.term, started.commit_index, started.applied_index, started.last_index) == (5, 8, 8, 9)
    started.step(message(raftpb.MsgVote, term=5, index=9, logTerm=5, sender=3))
    ready = started.ready()
    assert ready is not None and ready.hard_state == (5, 3, 8)


def test_log_inconsistent_with_the_applied_or_commit_index_is_rejected() -> None:
    with pytest.raises(ValueError):
        engine(Entry(2, 10), hard_state=HardState(2, 0, 8), applied=8, applied_term=2)
    with pytest.raises(ValueError):
        engine(Entry(2, 9), hard_state=HardState(2, 0, 10), applied=8, applied_term=2)


def lagging() -> tuple[Cluster, Member]:
    """Return a cluster and a follower that needs a snapshot."""
    cluster = Cluster(3)
    leader = cluster.elect(1)
    cluster.cut_off = {3}
    leader.engine.propose([(b"%d" % number, None) for number in range(9)])
    cluster.settle()
    leader.checkpoint(keep=0)
    cluster.cut_off = set()
    return cluster, cluster.members[3]


@pytest.mark.parametrize(("last_term", "expected"), [(2, raftpb.MsgApp), (1, raftpb.MsgSnap)])
def test_leader_sends_a_snapshot_to_a_lagging_follower_instead_of_stale_wal_entries(
    last_term: int, expected: int
) -> None:
    """The WAL entries of the restarted leader are stale if the WAL conflicts with the database.

    The WAL and the database conflict if they record different terms for the last applied entry.
    """
    earlier = [Entry(last_term, index, 0, b"") for index in range(5, 10)]
    leader = ClusterEngine(
        1, HardState(2, 0, 9), (), 9,
        applied_term=2, members=ConfState((1, 2, 3)), chance=lambda below: 0, pre_vote=False, earlier=earlier,
    )  # fmt: skip
    while leader.term == 2:
        leader.tick()
    persist(leader)
    leader.step(message(raftpb.MsgVoteResp, term=3))
    persist(leader)
    leader.step(message(raftpb.MsgAppResp, sender=3, term=3, index=9, reject=True, rejectHint=6))
    ready = leader.ready()
    assert ready is not None
    assert [data[1] for to, data in ready.messages if to == 3] == [expected]


def test_follower_that_is_too_far_behind_receives_a_snapshot() -> None:
    cluster, follower = lagging()
    cluster.tick(3)
    assert follower.state == follower.disk.state == cluster.members[1].state


@pytest.mark.parametrize("steps_down", [False, True])
def test_leader_drops_a_queued_snapshot_message_if_it_steps_down_before_sending(steps_down: bool) -> None:
    leader = lagging()[0].members[1].engine
    leader.step(message(raftpb.MsgAppResp, sender=3, term=2, index=leader.last_index, reject=True, rejectHint=4))
    if steps_down:
        leader.step(message(raftpb.MsgHeartbeat, term=3))
    ready = leader.ready()
    assert ready is not None
    kinds = [data[1] for _, data in (*ready.messages, *ready.messages_after_persist)]
    assert (raftpb.MsgSnap in kinds) is not steps_down


def taking_a_state() -> tuple[Cluster, Member]:
    """Return a cluster and a follower that has started to write a snapshot."""
    cluster, follower = lagging()
    cluster.lost = {raftpb.MsgSnap}
    cluster.tick(3)
    state = raftpb.Snapshot(data=cluster.members[1].state.checksum.to_bytes(4, "big"))
    state.metadata.index, state.metadata.term = 13, 2
    state.metadata.conf_state.voters.extend((1, 2, 3))
    follower.engine.step(message(raftpb.MsgSnap, 1, 3, term=2, snapshot=state))
    assert follower.turn()
    cluster.lost = set()
    return cluster, follower


@pytest.mark.parametrize("steps", range(6))
def test_follower_recovers_from_a_crash_at_any_step_of_installing_a_snapshot(steps: int) -> None:
    cluster, follower = taking_a_state()
    for _ in range(steps):
        follower.write()
    follower.start()
    cluster.tick(30)
    assert follower.state == cluster.members[1].state


def test_follower_does_not_campaign_while_installing_a_snapshot() -> None:
    """The entries that Raft would scan for membership changes no longer exist."""
    cluster, follower = taking_a_state()
    follower.engine.campaign()
    for _ in range(30):
        follower.engine.tick()
    cluster.settle()
    assert follower.state == cluster.members[1].state


# -- membership -------------------------------------------------------------------------------------------------------


def test_transfer_leader_makes_the_target_the_leader() -> None:
    cluster = Cluster(3)
    cluster.elect(1).engine.transfer_leader(2)
    cluster.settle()
    assert cluster.members[2].engine.role is Role.LEADER


def test_election_starts_immediately_when_the_leader_process_exits() -> None:
    cluster = Cluster(4)
    cluster.elect(3)
    cluster.cut_off = {3}
    for id in (1, 2, 4):
        cluster.members[id].engine.peer_exited(3)
        assert cluster.members[id].engine.leader == 0
    cluster.tick(1)
    assert {cluster.members[id].engine.leader for id in (1, 2, 4)} == {1}


def test_follower_reports_a_proposal_as_lost_if_the_leader_exits_before_receiving_it() -> None:
    """The loss is known once the next leader commits an entry. Proposals that were replicated earlier still succeed."""
    cluster = Cluster(3)
    cluster.elect(3)
    follower = cluster.members[1]
    follower.engine.propose([(b"kept", "kept")])
    cluster.settle()
    cluster.cut_off = {3}
    follower.engine.propose([(b"lost", "lost")])
    cluster.settle()
    for id in (1, 2):
        cluster.members[id].engine.peer_exited(3)
    cluster.tick(1)
    follower.engine.propose([(b"new", "new")])
    cluster.settle()
    assert (follower.answered, follower.lost) == (["kept", "new"], ["lost"])


def test_follower_retries_proposals_that_were_never_sent_to_the_leader() -> None:
    cluster = Cluster(3)
    cluster.elect(3)
    follower = cluster.members[1]
    follower.engine.propose([(b"a", "a"), (b"b", "b")])
    follower.turn()
    while follower.writes:
        follower.write()
    (message,) = [data for _, to, data in cluster.sent if to == 3]
    cluster.sent.clear()
    for id in (1, 2):
        cluster.members[id].engine.peer_exited(3)
    assert follower.engine.reclaim_proposals(message) == [(b"a", "a"), (b"b", "b")]
    assert follower.engine.reclaim_proposals(message) == []
    cluster.cut_off = {3}
    cluster.tick(1)
    assert not follower.lost


def test_reachable_voter_with_the_lowest_id_wins_the_election_after_the_leader_exits() -> None:
    cluster = Cluster(5)
    cluster.elect(5)
    cluster.cut_off = {1, 5}
    for id in (2, 3, 4):
        cluster.members[id].engine.peer_exited(5)
    cluster.tick(3)
    assert {cluster.members[id].engine.leader for id in (2, 3, 4)} == {2}


def test_candidate_wins_on_a_retry_if_a_voter_is_slow_to_notice_that_the_leader_exited() -> None:
    cluster = Cluster(3)
    term = cluster.elect(3).engine.term
    cluster.cut_off = {3}
    cluster.members[1].engine.peer_exited(3)
    cluster.tick(4)
    cluster.members[2].engine.peer_exited(3)
    cluster.tick(1)
    assert {(cluster.members[id].engine.leader, cluster.members[id].engine.term) for id in (1, 2)} == {(1, term + 1)}


def test_leader_and_term_are_unchanged_if_a_follower_wrongly_thinks_the_leader_exited() -> None:
    cluster = Cluster(3)
    term = cluster.elect(1).engine.term
    cluster.members[2].engine.peer_exited(3)
    assert cluster.members[2].engine.leader == 1
    cluster.members[2].engine.peer_exited(1)
    cluster.tick(5)
    assert {(member.engine.leader, member.engine.term) for member in cluster.members.values()} == {(1, term)}


def test_learner_does_not_campaign_when_the_leader_exits() -> None:
    cluster = Cluster(2)
    cluster.elect(2)
    cluster.join(0x10)
    cluster.change(2, ConfChangeType.ADD_LEARNER_NODE, 0x10)
    cluster.tick(5)
    learner = cluster.members[0x10].engine
    assert learner.leader == 2
    learner.peer_exited(2)
    for _ in range(5):
        learner.tick()
    assert learner.role is Role.FOLLOWER


def test_a_learner_catches_up_and_is_promoted() -> None:
    cluster = Cluster(1)
    leader = cluster.elect(1)
    learner = cluster.join(2)
    cluster.change(1, ConfChangeType.ADD_LEARNER_NODE, 2)
    cluster.tick(2)
    assert learner.state.members == ConfState((1,), (2,))
    assert leader.engine.matched() == {1: 4 - 1, 2: 3}
    cluster.change(2, ConfChangeType.ADD_NODE, 2)
    assert learner.state.members == ConfState((1, 2))
    cluster.elect(2)


@pytest.mark.parametrize("is_handed_out", [False, True])
def test_conf_change_that_is_older_than_the_latest_snapshot_is_ignored(is_handed_out: bool) -> None:
    """The applier may still hold old entries when Raft has already taken the configuration of a snapshot."""
    follower = engine()
    follower.step(message(raftpb.MsgSnap, term=2, snapshot=snapshot(2, 20, (1, 2, 3, 4))))
    if is_handed_out:
        assert follower.ready() is not None
    follower.apply_conf_change(ConfChange(ConfChangeType.REMOVE_NODE, 4, b"", 7))
    assert sorted(follower.matched()) == [1, 2, 3, 4]


def test_second_concurrent_conf_change_is_dropped() -> None:
    """An empty entry replaces the change, and its request gets no response."""
    cluster = Cluster(3)
    leader = cluster.elect(1)
    for member in (4, 5):
        change = ConfChange(ConfChangeType.ADD_LEARNER_NODE, member, b"{}", member)
        leader.engine.propose_conf_change(encode_conf_change(change), member)
    cluster.settle()
    assert leader.answered == [4]
    assert leader.state.members.learners == (4,)
    assert leader.state.index == 6


def test_remaining_members_elect_a_leader_after_the_leader_is_removed() -> None:
    cluster = Cluster(3)
    cluster.elect(1)
    cluster.change(1, ConfChangeType.REMOVE_NODE, 1)
    cluster.tick(60)
    assert cluster.members[2].engine.leader in (2, 3)
    cluster.members[2].engine.propose([(b"a", "a")])
    cluster.settle()
    assert cluster.members[2].answered == ["a"]


def test_last_remaining_voter_becomes_leader_after_learning_that_the_old_leader_was_removed():
    cluster = Cluster(2)
    leader, last = cluster.elect(1), cluster.members[2]
    leader.engine.propose_conf_change(encode_conf_change(ConfChange(ConfChangeType.REMOVE_NODE, 1, b"{}", 7)))
    leader.turn()
    cluster.deliver()  # the entry arrives, but no message with the new commit index does
    cluster.lost = {raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgVote, raftpb.MsgPreVote}
    cluster.settle()
    cluster.tick(2)
    assert (leader.state.members.voters, last.state.members.voters) == ((2,), (1, 2))
    cluster.lost = {raftpb.MsgVote, raftpb.MsgPreVote}
    cluster.tick(2)
    assert last.engine.role is Role.LEADER


def test_single_node_and_cluster_raft_engines_implement_the_same_interface() -> None:
    def is_engine(engine: Engine) -> Engine:
        return engine

    assert is_engine(SingleNodeEngine.bootstrap(1, bootstrap_entries([(1, b"")]))).node_id == 1
    assert is_engine(engine()).node_id == 1
