"""The member, which turns requests into log entries, applies the entries and responds.

All requests that arrive in one event loop iteration form one batch and share one WAL write. While that write is in
progress, the member applies the previous batch and sends its responses. No request is acknowledged before its entry is
on disk. consensus/raft/ready.py defines the required order of writing, sending and applying.

lifecycle.py decides when requests are accepted, and pending_proposals.py tracks the waiting proposals. applier.py
applies entries, and leadership.py implements the leader's duties.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, Final

from google.protobuf.message import Message

from pyetcd.base.event_loop_interface import WaitingCall, abort_on_error
from pyetcd.consensus.raft.conf_change import ConfChange, encode_conf_change
from pyetcd.consensus.raft.engine import Engine, Role
from pyetcd.consensus.raft.ready import Ready
from pyetcd.errors import DiskFailure, EtcdError, NotPrimaryLessor, RequestTooLarge, Stopped, TooManyRequests
from pyetcd.member.applier import STALL_POLL_SECONDS, Applier
from pyetcd.member.commit_index_broadcast import CommitBroadcaster
from pyetcd.member.constructor_arguments import Limits, Loop, MemberCallbacks, State, Wal
from pyetcd.member.latency_metrics import RequestTimings
from pyetcd.member.leadership import Leadership
from pyetcd.member.lifecycle import Availability, Event
from pyetcd.member.linearizable_reads import PendingReads
from pyetcd.member.peer_interface import NoPeers, PeerAccess
from pyetcd.member.pending_proposals import PendingProposals
from pyetcd.member.proposal import Done, LeaderProposal, Proposal
from pyetcd.member.proposal_pacing import ProposalPacer
from pyetcd.member.queue_limits import MAX_LEADERLESS_BYTES, MAX_PROPOSAL_BYTES, REQUEST_OVERHEAD
from pyetcd.member.raft_state import Consensus, EngineSwitch
from pyetcd.member.rejected_request_metrics import RejectionCounters
from pyetcd.member.timeout_errors import TimeoutErrors
from pyetcd.pb import raft_pb2
from pyetcd.state.apply import entry_codec
from pyetcd.state.auth.caller_identity import Caller
from pyetcd.state.auth.store import ROOT
from pyetcd.state.cluster.alarms import NOSPACE, activation_request
from pyetcd.transport.http2.call_interface import Call

MIRROR: Final = "mirror"  # has no size limit, because another cluster has already accepted these requests
_PROPOSAL: Final = b"\x08\x02"  # the prefix of a raftpb.Message of type MsgProp
_APPEND: Final = b"\x08\x03"  # the prefix of MsgApp
_SWEEP_SECONDS: Final = 0.05  # between the searches for canceled proposals, while proposals cannot be submitted


class Member:
    """One etcd member, as used by the gRPC services. All of its methods run on one event loop."""

    def __init__(
        self,
        state: State,
        engine: Engine,
        wal: Wal,
        loop: Loop,
        request_ids: Iterator[int],
        limits: Limits,
        callbacks: MemberCallbacks,
    ) -> None:
        machine = state.machine
        self.cluster_id = machine.membership.cluster_id
        self.id = engine.node_id
        self.machine = machine
        self.store = machine.store
        self.lessor = machine.lessor
        self.alarms = machine.alarms
        self.membership = machine.membership
        self.auth = machine.auth
        self.backend = state.backend
        self.hub = state.hub
        self.consensus = consensus = Consensus(engine)
        self.limits = limits
        self.loop = loop
        self.now = loop.now
        self.later = loop.later
        self.soon = loop.soon
        self.store.values.budget.next_iteration = loop.soon
        self.next_request_id = request_ids.__next__
        self.rejections = RejectionCounters()
        self.durations = RequestTimings(limits.warning_apply_duration)
        self.availability = Availability(self._disk_failed)
        self._timeout_errors = TimeoutErrors(self.id, limits.election_timeout)
        self.pending = PendingProposals(consensus, loop, limits.request_timeout, self.durations, self._timeout_error)
        self.committed = callbacks.committed
        self.applier = Applier(state, consensus, self.pending, self.availability, self.durations, self)
        self.header = self.applier.header
        self.leadership = Leadership(consensus, self.lessor, self.pending, loop, limits, callbacks.raft_log, self)
        self.leaders_seen = self.late_heartbeats = self.promotions = 0
        self.reads = (
            None if engine.is_single_node else PendingReads(consensus, loop, limits.request_timeout, callbacks.log)
        )
        self.peers: PeerAccess = NoPeers()
        self.flush_responses: Callable[[], object] = bool
        """The callback that sends responses to clients at the end of the current event loop iteration.

        The responses are sent before other members run.
        """
        self.on_read_only: Callable[[], object] = bool
        """The callback that runs when a single node begins to reject writes because of a disk failure."""
        self._wal = wal
        self._callbacks = callbacks
        self.log = callbacks.log
        self._commit_broadcaster = CommitBroadcaster(
            loop, lambda: self.engine.broadcast_commit(), lambda: self.schedule_work(self.engine.broadcast_commit)
        )
        self._pacer = ProposalPacer(loop, self.wake)
        self._has_responses = False
        self._deadline = 0.0  # the deadline of this iteration's proposals, or 0 if there are none yet
        self._next_sweep = 0.0
        self._saving = False
        self._closed = False
        self._idle: list[Callable[[], object]] = []

    # -- reading ------------------------------------------------------------------------------------------------

    def linearizable(
        self, action: Callable[[EtcdError | None], object], call: WaitingCall | None = None, size: int = 0
    ) -> None:
        """Call ``action`` when it is safe to do a linearizable read.

        A read is safe once this member has applied every entry that was committed before this call. The caller must do
        the whole read inside ``action``.

        ``action`` receives None, or the error that prevents the read. ``call`` is the client request that is waiting,
        if any. ``size`` is the number of request bytes that ``action`` keeps in memory.

        In a multi-node cluster, ``action`` runs after this method returns. On a single node, ``action`` runs
        immediately, because a single node applies entries as soon as they are committed.
        """
        if self.reads is None:
            action(self.availability.read_error)
        else:
            self.wake()
            self.reads.add(action, call, size)

    @property
    def engine(self) -> Engine:
        """The member's Raft engine. The engine is replaced when a single node becomes a multi-node cluster."""
        return self.consensus.engine

    @property
    def leader(self) -> int:
        """The ID of the current leader, or 0 if there is no leader."""
        return self.consensus.leader

    @property
    def term(self) -> int:
        """The term of the last applied entry, as reported in response headers and by the Status RPC."""
        return self.header.term

    @property
    def applied_index(self) -> int:
        return self.engine.applied_index

    @property
    def commit_index(self) -> int:
        return self.engine.commit_index

    @property
    def is_leader(self) -> bool:
        return self.engine.role is Role.LEADER

    @property
    def is_learner(self) -> bool:
        """True while this member receives the Raft log but does not vote."""
        own = self.membership.members.get(self.id)
        return own is not None and own.is_learner

    # -- proposing ----------------------------------------------------------------------------------------------

    def propose(
        self,
        field: str,
        request: bytes,
        message: Any,
        done: Done,
        caller: Caller | None = None,
        call: Call | None = None,
    ) -> None:
        """Propose one request to the Raft log.

        ``done`` is called once with an ApplyResult or an EtcdError, and never before this method returns.

        Args:
            field: The name of the request's field in InternalRaftRequest.
            request: The encoded request, as the client sent it.
            message: The decoded request.
            caller: The identity to authorize when the entry is applied, or None if it is unknown.
            call: The client's RPC that waits for the result, if any. If the RPC ends before Raft has accepted the
                request, the request is dropped.
        """
        rejection = self.availability.proposal_error
        if rejection is not None:
            self.soon(abort_on_error(call, partial(done, rejection)))
            return
        request_id = self.next_request_id()
        data = entry_codec.encode(field, request, request_id, caller)
        if len(data) > self.limits.max_request_bytes and field != MIRROR:
            self.soon(abort_on_error(call, partial(done, RequestTooLarge())))
            return
        if not self.consensus.engine.is_single_node and isinstance(message, Message):
            data = entry_codec.encode(field, entry_codec.normalize(message), request_id, caller)
        pending, size = self.pending, len(data) + REQUEST_OVERHEAD
        if pending.size > MAX_LEADERLESS_BYTES and field != MIRROR and self._is_over_limit(data, call):
            self.soon(abort_on_error(call, partial(done, TooManyRequests())))
            return
        proposal = Proposal(field, message, done, self._deadline or self._schedule_batch(), caller, call, size)
        pending.size += size
        pending.add(proposal)
        pending.requests.append((data, proposal))

    def _is_over_limit(self, data: bytes, call: Call | None) -> bool:
        """Return whether a proposal must be rejected. The member's own small proposals, such as alarms, never are."""
        limit = MAX_PROPOSAL_BYTES if self.leader else MAX_LEADERLESS_BYTES
        return self.pending.size > limit and (call is not None or len(data) > REQUEST_OVERHEAD)

    def propose_as_leader(self, field: str, request: bytes, message: Any, done: Done) -> None:
        """Propose a request that comes from the leader itself, such as the revocation of an expired lease.

        The request is applied with the permissions of the root user, and is never forwarded to another member. If this
        member is not the leader, or steps down before the request is in its log, ``done`` receives the error
        NotPrimaryLessor.
        """
        rejection = self.availability.proposal_error if self.leadership.term else NotPrimaryLessor()
        if rejection is not None:
            self.soon(partial(done, rejection))
            return
        caller = Caller(ROOT, self.auth.revision) if self.auth.enabled else None
        proposal = LeaderProposal(field, message, done, self._deadline or self._schedule_batch(), caller)
        self.pending.add(proposal)
        self.pending.requests.append((entry_codec.encode(field, request, self.next_request_id(), caller), proposal))

    def propose_conf_change(self, change: ConfChange, done: Done, call: Call | None = None) -> None:
        """Propose a membership change. ``done`` receives a MembershipResult or an EtcdError."""
        rejection = TooManyRequests() if self._is_over_limit(change.context, None) else self.availability.proposal_error
        if rejection is not None:
            self.soon(partial(done, rejection))
            return
        size = len(change.context) + REQUEST_OVERHEAD
        proposal = Proposal("", change, done, self._deadline or self._schedule_batch(), None, call, size)
        self.pending.size += size
        self.pending.add(proposal)
        self.pending.changes.append((encode_conf_change(change._replace(id=self.next_request_id())), proposal))

    def raise_no_space(self) -> None:
        """Activate the NOSPACE alarm for this member.

        All members then reject writes, even members that have a larger quota.
        """
        self._callbacks.no_space()
        alarm = activation_request(self.id, NOSPACE)
        self.propose("alarm", alarm.SerializeToString(), alarm, lambda result: None)

    def _schedule_batch(self) -> float:
        """Schedule the processing of a new batch of proposals, and return the deadline that these proposals share."""
        self.soon(self._process)
        self._deadline = self.now() + self.limits.request_timeout
        return self._deadline

    def wake(self) -> None:
        """Schedule the processing of pending proposals and Raft output, unless that processing is already scheduled."""
        if not self._deadline:
            self._schedule_batch()

    # -- other members ------------------------------------------------------------------------------------------

    def receive(self, message: bytes) -> None:
        """Pass a raftpb.Message from another member to the Raft engine."""
        if (self._idle or self.applier.is_full) and self._refuses(message):
            return
        consensus = self.consensus
        leader = consensus.leader
        if not self._step_engine(consensus.engine.step, message) or self._deadline:
            return
        # Schedule the processing of the engine's output only if there may be any. Many messages, such as late
        # acknowledgments, produce no output.
        if not leader or leader != consensus.leader or (not self._saving and consensus.engine.may_have_ready):
            self._schedule_batch()

    def _refuses(self, message: bytes) -> bool:
        """Return whether to drop a message that would add entries to the log of a full or stopping member.

        A stopping member with a slow disk would otherwise never become idle. Raft resends entries, and a dropped
        proposal times out.
        """
        adds_entries = message.startswith(_PROPOSAL if self.leader == self.id else _APPEND)
        return adds_entries and (self.applier.is_full or not self.pending)

    def tick(self) -> None:
        """Advance Raft's logical clock by one tick, which is one heartbeat interval, and run the periodic work."""
        self._call_engine(self.engine.tick)
        self._update_leader_now()  # also notices a new term under the same leader
        self.leadership.tick()
        self.pending.retry_undelivered()
        if self.reads is not None:
            self.reads.drop_canceled()

    def peer_exited(self, id: int) -> None:
        """Record that another member's process has exited. If that member was the leader, there is now no leader."""
        if id == self.leader:
            self.leadership.leader_refuses_connections()
        self._call_engine(self.engine.peer_exited, id)

    def members_changed(self) -> None:
        """Update the peer connections to match the new membership."""
        self.peers.members_changed()

    def undelivered(self, message: bytes) -> None:
        """Requeue the proposals in a raftpb.Message that was never delivered."""
        self.pending.add_undelivered(self.engine.reclaim_proposals(message))

    def transfer_leader(self, target: int) -> None:
        """Try to transfer leadership to the voter ``target``.

        The transfer can start only if this member is the leader. This member's Raft engine accepts no proposals during
        the transfer.
        """
        self._call_engine(self.engine.transfer_leader, target)

    def _call_engine(self, step: Callable[..., object], *arguments: Any) -> None:
        """Call a method of the Raft engine, and schedule the processing of its output."""
        if self._step_engine(step, *arguments):
            self.wake()

    def _step_engine(self, step: Callable[..., object], *arguments: Any) -> bool:
        """Call the Raft engine method ``step``, and check for a new leader. Return False if the engine failed.

        An engine failure makes the process exit, because the member cannot serve requests without the engine.
        """
        try:
            step(*arguments)
        except Exception as error:
            # A failed engine raises an error on every call. Other callers of the engine need no such handler, because
            # the next Raft tick comes through this method.
            self._crash(error)
            return False
        if self.consensus.engine.leader != self.consensus.leader:
            self._update_leader_now()
        return True

    def _update_leader_now(self) -> None:
        """Update this member's view of the leader and the term now, so that the next request sees any change."""
        if self._closed:
            return
        try:
            self._update_leader()
        except Exception as error:
            self._crash(error)

    def switch_engine(self, make_engine: Callable[[Engine], Engine], done: Callable[[], object]) -> None:
        """Replace the Raft engine as soon as all earlier proposals have been applied.

        Later proposals wait for the new engine.

        Args:
            make_engine: A function that takes the old engine and returns the new engine.
            done: A callback that runs when the new engine is in use.
        """
        self.consensus.pending_switch = EngineSwitch(make_engine, done)
        self.wake()

    def _change_engine(self, switch: EngineSwitch) -> None:
        self.consensus.replace_engine(switch)
        self.reads = PendingReads(self.consensus, self.loop, self.limits.request_timeout, self._callbacks.log)
        self.leadership.engine_changed()
        switch.done()

    # -- start and stop -----------------------------------------------------------------------------------------

    def start(self, peers: PeerAccess | None = None) -> None:
        """Start the member by applying the committed entries in its log. A single node then elects itself.

        ``peers`` is the member's connection to the other members, if any. Proposals wait until there is a leader.
        """
        if peers is not None:
            self.peers = peers
        if self.engine.is_single_node:
            self.engine.campaign()
        self._process()
        self.pending.watch_deadlines()

    def stop(self, stopped: Callable[[], object]) -> None:
        """Start rejecting new proposals, and call ``stopped`` when all in-flight proposals have finished."""
        self.availability.transition(Event.STOPPED)
        self._idle.append(stopped)
        self._notify_idle()

    def handle_removal(self) -> None:
        """Fail all pending proposals and reads, because this member was removed from the cluster.

        A removed member will not apply the log entries that those requests are waiting for.
        """
        self.availability.transition(Event.STOPPED)
        self.pending.fail_all(Stopped())
        if self.reads is not None:
            self.reads.fail_all(Stopped())

    def close(self) -> None:
        """Stop all further processing, because the WAL is about to be closed.

        Messages that have just arrived from other members are no longer processed.
        """
        self._closed = True

    def _notify_idle(self) -> None:
        # A former leader must first send the proposals that it held during the leadership transfer to the new leader.
        must_forward = self.engine.has_forwarded and self.leader not in (0, self.id)
        if self._closed or not (self._saving or self.pending or self.applier.busy or must_forward):
            waiting, self._idle = self._idle, []
            for action in waiting:
                action()

    # -- processing proposals and Raft output -------------------------------------------------------------------

    def _process(self, work: Callable[[], object] | None = None) -> None:
        """Run ``work``, and then process the pending proposals and Raft output.

        An exception stops the member, because the state may be inconsistent.
        """
        if self._closed:
            return
        try:
            if work is not None:
                work()
            self._run()
        except Exception as error:
            self._crash(error)
            return
        if self._has_responses:
            self._has_responses = False
            self.flush_responses()

    def schedule_work(self, work: Callable[[], object], delay: float = 0.0) -> None:
        """Run ``work`` in a later event loop iteration, after ``delay`` seconds. An exception stops the member."""
        if delay:
            self.later(delay, partial(self._process, work))
        else:
            self.soon(partial(self._process, work))

    def _run(self) -> None:
        """Submit the pending proposals to the Raft engine, and process the engine's output (its Ready batches).

        Processing stops when the WAL is busy or no output remains.
        """
        self._deadline = 0.0
        consensus, pending = self.consensus, self.pending
        engine = consensus.engine
        while True:
            if engine.leader != consensus.leader or not consensus.leader:
                self._update_leader()
            if self._saving:
                break
            has_own = bool(pending.requests or pending.changes)
            if (has_own or engine.has_forwarded) and consensus.leader and consensus.pending_switch is None:
                if engine.is_single_node:
                    pending.submit()
                else:
                    self._submit_in_cluster(engine, has_own)
            ready = engine.ready()
            if ready is None:
                if consensus.pending_switch is not None and not self.applier.busy:
                    self._change_engine(consensus.pending_switch)
                    engine = consensus.engine
                    continue
                break
            self._handle_ready(ready)
        if (pending.requests or pending.changes) and self.now() >= self._next_sweep:
            self._next_sweep = self.now() + _SWEEP_SECONDS
            pending.drop_canceled()
        if self.leadership.awaits_applier:
            self.leadership.applied(self.applier.term)
        if self.reads is not None and self.reads.confirmed_reads:
            self.reads.serve(engine.applied_index)
        if self._idle:
            self._notify_idle()

    def _submit_in_cluster(self, engine: Engine, has_own: bool) -> None:
        """Submit the waiting proposals to Raft, including those that other members have forwarded.

        If Raft is still replicating earlier proposals, this method may leave the new proposals waiting so that they
        form a larger batch (proposal_pacing.py).

        ``has_own`` is true if any of the waiting proposals originated on this member.
        """
        engine.holds_forwarded = not self._pacer.may_submit(engine.is_replicating)
        if has_own and not engine.holds_forwarded:
            self.pending.submit()
            self._commit_broadcaster.proposed()

    def _handle_ready(self, ready: Ready) -> None:
        """Process one batch of output from the Raft engine (a Ready).

        The WAL write starts first, so that it overlaps with applying the committed entries.
        """
        if ready.messages:
            self.peers.send(ready.messages)
        if ready.reads and self.reads is not None:
            self.reads.on_read_states(ready.reads)
        if ready.snapshot is not None:
            self._saving = True
            self.peers.install(ready.snapshot, partial(self._installed, ready))
            return
        if ready.hard_state is not None:
            self.consensus.vote = ready.hard_state.vote
        if ready.entries or ready.hard_state is not None or ready.must_sync:
            self._saving = not self._wal.save(ready, partial(self._saved, ready))
        if not self._saving:
            self._persisted(ready)
        if ready.committed:
            self.applier.apply(ready.committed)
            if ready.lost:
                self.pending.fail_lost(ready.lost)
            engine = self.consensus.engine
            if not engine.is_single_node:
                if self.consensus.leader == self.id:
                    self._commit_broadcaster.committed(ready.committed)
                if not self._pacer.is_fast_network and not engine.is_replicating:
                    self._pacer.replicated()
        if ready.committed or ready.reads:
            self._has_responses = True

    def _installed(self, ready: Ready, error: BaseException | None) -> None:
        """Handle the result of installing the leader's snapshot, which arrived in the Raft batch ``ready``.

        If ``error`` is None, write the rest of the batch to the WAL. Otherwise, report the error as a crash.
        """
        if error is not None:
            self._crash(error)
        else:
            self._process(partial(self._save_after_snapshot, ready))

    def _save_after_snapshot(self, ready: Ready) -> None:
        self.applier.reset_after_snapshot()
        if self._wal.save(ready, partial(self._saved, ready)):
            self._saving = False
            self._persisted(ready)

    def _saved(self, ready: Ready, error: BaseException | None) -> None:
        self._saving = False
        if error is None:
            self._process(partial(self._persisted, ready))
        elif self.engine.is_single_node:
            self._fail_all(error)
        else:  # the other members would rely on entries that were not stored
            self._crash(error)

    def _persisted(self, ready: Ready) -> None:
        self.consensus.engine.persisted(ready)
        if ready.snapshot is not None:
            self.applier.advance_to_snapshot(raft_pb2.Snapshot.FromString(ready.snapshot).metadata)
        if ready.messages_after_persist:
            self.peers.send(ready.messages_after_persist)

    def _update_leader(self) -> None:
        """Update this member's view of the leader and the term from the Raft engine.

        The update does not wait for a WAL write, so the member notices a new leader even if its disk is stalled.
        """
        leader = self.leadership.update_from_engine()
        if leader != self.consensus.leader:
            self._set_leader(leader)

    def _set_leader(self, leader: int) -> None:
        self.consensus.leader = leader
        self._pacer.leader_changed()
        self.pending.retry_undelivered()
        self.leaders_seen += leader != 0
        if leader == self.id:
            self._timeout_errors.elected(self.now())
        self.applier.replaying = False
        self.availability.transition(Event.LEADER_FOUND if leader else Event.LEADER_LOST)
        if leader and self.reads is not None:
            self.reads.leader_changed()
        self.peers.leader_changed()

    def _timeout_error(self, start_time: float) -> EtcdError:
        members = self.membership.members.keys()
        return self._timeout_errors.choose_error(start_time, self.now(), self.leader, members, self.peers.active_for)

    def background_work_failed(self, error: Exception) -> None:
        """Handle an exception from work that changes the backend outside of a log entry, such as a compaction."""
        if isinstance(error, DiskFailure):
            self.availability.disk_failed(error)
        else:
            self._crash(error)

    def _crash(self, error: BaseException) -> None:
        """Report a fatal error. If the process does not exit, as with a test server, nothing more is applied."""
        self._closed = True
        self._callbacks.crash(error)
        self.handle_removal()
        self._notify_idle()

    def _disk_failed(self, failure: EtcdError) -> None:
        """Stop writing, because the disk has failed.

        In a multi-node cluster, the member also stops, because the other members can continue to accept writes.
        """
        if self.engine.is_single_node:
            self._callbacks.disk_failed(failure)
            self.on_read_only()
        else:
            self._crash(failure)

    def resume_writes(self) -> None:
        """Accept writes again after a failure of the backend. The WAL must not have failed."""
        self.availability.disk_recovered()
        self.machine.quota.refresh()

    def _fail_all(self, error: BaseException) -> None:
        """Fail all waiting proposals because the WAL cannot be written.

        Reject new proposals, but keep serving reads.
        """
        failure = error if isinstance(error, EtcdError) else DiskFailure(str(error))
        self.availability.disk_failed(failure)
        if self.applier.busy:  # The entries that wait for the applier are stored, so their clients get their results.
            self.pending.requests.clear()
            self.pending.changes.clear()
            self.later(STALL_POLL_SECONDS, partial(self._fail_all, failure))
            return
        self.pending.fail_all(failure)
        self._notify_idle()
