"""Bugs that are planted on purpose as a regression test of the simulation (``make simulate-mutations``).

Each mutation replaces methods of the server's code for as long as it is active, so it needs the pure-Python build.
The Raft core is written in Rust.  Its bugs are planted by changing the messages that enter and leave the core.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partialmethod
from math import inf
from typing import Any
from unittest.mock import patch

from pyetcd.api.http.peer_port import PeerHandlers
from pyetcd.api.rpc.lease import KeepAliveSession
from pyetcd.api.rpc.lease_renewal import Renewal
from pyetcd.consensus.raft import Ready
from pyetcd.consensus.raft.cluster_engine import ClusterEngine
from pyetcd.consensus.raft.engine import Role
from pyetcd.consensus.raft.in_flight_requests import ReadIndexBatcher
from pyetcd.consensus.raft.wal_records import decode_entry
from pyetcd.errors import DamagedState
from pyetcd.member.leadership import Leadership
from pyetcd.member.linearizable_reads import PendingReads
from pyetcd.member.member import Member
from pyetcd.member.pending_proposals import PendingProposals
from pyetcd.pb import raft_pb2 as raftpb
from pyetcd.state.apply.state_machine import StateMachine
from pyetcd.state.lease.lessor import Lessor
from pyetcd.state.watch.history_scan import HistoryScan
from pyetcd.state.watch.hub import WatchHub
from pyetcd.storage.wal import WriteAheadLog
from pyetcd.storage.wal_reader import LogReplay
from tests.simulation.read_contexts import RawReadContexts

Change = tuple[type, str, Callable[..., Any]]
"""A class, the name of a method, and its replacement, which receives the original method after ``self``."""

MUTATIONS: dict[str, Callable[[], list[Change]]] = {}


def mutation(changes: Callable[[], list[Change]]) -> Callable[[], list[Change]]:
    MUTATIONS[changes.__name__.replace("_", "-")] = changes
    return changes


@contextmanager
def planted(name: str) -> Iterator[None]:
    """Activate a mutation.  Raises AttributeError if a method that it replaces no longer exists."""
    with ExitStack() as stack:
        for owner, method, replacement in MUTATIONS[name]():
            stack.enter_context(patch.object(owner, method, partialmethod(replacement, getattr(owner, method))))
        yield


def _returns(owner: type, method: str, value: object = None) -> Change:
    return owner, method, lambda *arguments: value


def _never_asks_a_quorum() -> Change:
    def promote(leadership: Leadership, original: Any) -> None:
        original(leadership)
        leadership.confirmed_until = inf

    return Leadership, "_promote", promote


# -- bugs that pyetcd had -------------------------------------------------------------------------------------------


@mutation
def read_retry_reuses_context() -> list[Change]:
    """A ReadIndex retry repeats its context, which makes a leader of etcd 3.6 serve stale reads."""
    return [(ReadIndexBatcher, "_retry_context", lambda reads, original, batch: batch.contexts[0])]


@mutation
def stalled_leader_revokes() -> list[Change]:
    """A leader does not step down during a WAL write, and forwards its revocations to the next leader."""
    return [
        (
            Leadership,
            "_request_confirmation",
            lambda leadership, original, waiter: leadership._consensus.engine.leader and original(leadership, waiter),
        ),
        (Member, "_update_leader", lambda member, original: member._saving or original(member)),
        _returns(Leadership, "_lease_time_limit", inf),
        _returns(PendingProposals, "drop_leader_proposals"),
    ]


@mutation
def lower_term_is_corruption() -> list[Change]:
    """Recovery rejects an entry that overwrites an entry of a higher term."""

    def add_entry(replay: LogReplay, original: Any, data: bytes) -> None:
        if (term := decode_entry(data).term) < replay.contents.last_term:
            raise ValueError(f"an entry of term {term} follows one of term {replay.contents.last_term}")
        original(replay, data)

    return [(LogReplay, "_add_entry", add_entry)]


@mutation
def discarded_entries_return() -> list[Change]:
    """Recovery ignores an overwriting entry that the state already contains, and keeps the overwritten entries."""

    def truncate(replay: LogReplay, original: Any, index: int) -> None:
        entries = list(replay.contents.entries)
        original(replay, index)
        if index <= replay.contents.base_index:
            replay.contents.entries = entries

    return [(LogReplay, "_truncate", truncate)]


@mutation
def late_leader_never_promoted() -> list[Change]:
    """A leader is never promoted if its first entry takes longer than the request timeout to commit."""
    elections: dict[tuple[Leadership, int], tuple[float, int]] = {}  # the time and the first entry of each term

    def is_ready(leadership: Leadership, original: Any, applied_term: int) -> bool:
        engine, now, key = leadership._consensus.engine, leadership._loop.now(), (leadership, leadership.term)
        elected, first = elections.setdefault(key, (now, engine.last_index))
        if now - elected > leadership._limits.request_timeout and engine.commit_index < first:
            elections[key] = -inf, 1 << 64
        return elections[key][0] != -inf and original(leadership, applied_term)

    return [(Leadership, "_is_ready_to_lead", is_ready)]


@mutation
def snapshot_drops_events() -> list[Change]:
    """A snapshot that arrives during the notification about a large revision makes watchers skip that revision."""
    return [(WatchHub, "_first_undelivered", lambda hub, original, known: known + 1)]


@mutation
def paused_leader_renews() -> list[Change]:
    """A leader renews leases without asking a quorum.  Fast failover is off, so that it cannot expose the bug."""
    return [_never_asks_a_quorum(), _returns(Member, "peer_exited")]


@mutation
def fast_failover_shortens_leases() -> list[Change]:
    """A leader renews leases for two election timeouts without a quorum, which is safe only without fast failover."""

    def extend(leadership: Leadership, original: Any, asked_at: float) -> None:
        leadership.confirmed_until = asked_at + 2 * leadership._limits.election_timeout

    return [(Leadership, "_extend_confirmation", extend), _returns(Leadership, "leader_refuses_connections")]


@mutation
def fresh_lease_not_found() -> list[Change]:
    """A leader reports a lease as missing before it has applied all committed entries."""
    return [_returns(Renewal, "_may_report_missing", True)]


@mutation
def leader_reuses_read_context() -> list[Change]:
    """A leader counts a late heartbeat response for a later ReadIndex request with the same context."""
    contexts: dict[ClusterEngine, RawReadContexts] = {}

    def step(engine: ClusterEngine, original: Any, message: bytes) -> None:
        if delivered := contexts.setdefault(engine, RawReadContexts()).incoming(message):
            original(engine, delivered)

    def ready(engine: ClusterEngine, original: Any) -> Ready | None:
        if (batch := original(engine)) is not None:
            contexts.setdefault(engine, RawReadContexts()).outgoing(batch.messages)
        return batch

    return [(ClusterEngine, "step", step), (ClusterEngine, "ready", ready)]


# -- classic bugs of Raft -------------------------------------------------------------------------------------------


@mutation
def acknowledge_before_sync() -> list[Change]:
    """A follower acknowledges entries while it is still writing them."""

    def handle(member: Member, original: Any, ready: Ready) -> None:
        ready.messages, ready.messages_after_persist = ready.messages + ready.messages_after_persist, []
        original(member, ready)

    return [(Member, "_handle_ready", handle)]


@mutation
def vote_not_persisted() -> list[Change]:
    """The WAL stores the term without the vote."""

    def save(wal: WriteAheadLog, original: Any, ready: Ready, done: Any) -> bool:
        ready.hard_state = ready.hard_state and ready.hard_state._replace(vote=0)
        return original(wal, ready, done)

    return [(WriteAheadLog, "save", save)]


@mutation
def vote_ignores_last_term() -> list[Change]:
    """A voter compares only the lengths of the logs, and not the terms of their last entries."""

    def step(engine: ClusterEngine, original: Any, message: bytes) -> None:
        if message[1] in (raftpb.MsgVote, raftpb.MsgPreVote):
            request = raftpb.Message.FromString(message)
            request.logTerm = request.term if request.index >= engine.last_index else 0
            message = request.SerializeToString()
        original(engine, message)

    return [(ClusterEngine, "step", step)]


@mutation
def read_without_quorum() -> list[Change]:
    """A leader serves linearizable reads from its own state without confirming its leadership."""

    def linearizable(member: Member, original: Any, action: Any, *arguments: Any) -> None:
        engine = member.engine
        if engine.role is Role.LEADER and member.leadership.is_primary and engine.applied_index == engine.commit_index:
            action(None)
        else:
            original(member, action, *arguments)

    return [(Member, "linearizable", linearizable)]


@mutation
def read_before_apply() -> list[Change]:
    """A member serves a read as soon as it knows the read index, without waiting until that entry is applied."""
    return [(PendingReads, "serve", lambda reads, original, applied: original(reads, 1 << 64))]


@mutation
def quorum_ignores_membership() -> list[Change]:
    """Raft keeps its previous voters after a membership change."""
    return [_returns(ClusterEngine, "apply_conf_change")]


# -- classic bugs of leases -----------------------------------------------------------------------------------------


@mutation
def renewal_keeps_checkpoint() -> list[Change]:
    """A renewal does not reset the lease's checkpoint, so the next leader continues from the old remaining time."""

    def renew(lessor: Lessor, original: Any, id: int, now: float) -> int | None:
        if ttl := original(lessor, id, now):
            lessor.set_remaining(id, ttl, now)
        return ttl

    return [_returns(Lessor, "has_checkpoint", False), (Lessor, "renew", renew)]


@mutation
def new_leader_adds_no_margin() -> list[Change]:
    """A new leader gives each lease only its TTL, although the previous leader may still acknowledge renewals."""
    return [_returns(Leadership, "_lease_extension", 0.0)]


@mutation
def confirmation_counts_from_response() -> list[Change]:
    """A leader counts a quorum's confirmation from the time of the response, however late that response is."""

    def extend(leadership: Leadership, original: Any, asked_at: float) -> None:
        original(leadership, leadership._loop.now())

    return [(Leadership, "_extend_confirmation", extend)]


@mutation
def snapshot_keeps_old_leases() -> list[Change]:
    """A member does not reload its leases after it installs a snapshot."""
    loaded: set[Lessor] = set()

    def load(lessor: Lessor, original: Any, *arguments: Any) -> None:
        if lessor not in loaded:
            loaded.add(lessor)
            original(lessor, *arguments)

    return [(Lessor, "load", load)]


# -- bugs in queues, batches and error paths ------------------------------------------------------------------------


@mutation
def renewals_wait_in_turn() -> list[Change]:
    """Each renewal of a stream waits for its own round trip, while the leases of the queued renewals expire."""

    def renew(session: KeepAliveSession, original: Any, id: int, prefix: bytes, arrived: float) -> None:
        original(session, id, prefix, session._member.now())

    return [
        (KeepAliveSession, "_may_start", lambda session, original: not session._started),
        (KeepAliveSession, "_renew", renew),
        _returns(Lessor, "postpone_expiry"),
    ]


@mutation
def batch_answers_in_wrong_order() -> list[Change]:
    """A leader answers a batch of renewals in the order of the lease IDs."""
    return [(PeerHandlers, "_respond_batch", lambda peer, original, ids, *rest: original(peer, sorted(ids), *rest))]


@mutation
def read_error_becomes_result() -> list[Change]:
    """A member that cannot read its database fails the request and continues, while the other members apply it."""

    def apply(machine: StateMachine, original: Any, *arguments: Any) -> Any:
        try:
            return original(machine, *arguments)
        except DamagedState as error:
            return error

    return [(StateMachine, "apply", apply)]


@mutation
def scan_omits_previous_values() -> list[Change]:
    """A history scan reads previous values only if all of its watchers need them."""

    def step(scan: HistoryScan, original: Any) -> bool:
        scan._with_prev = all(watcher.prev_kv for watcher in scan)
        return original(scan)

    return [(HistoryScan, "step", step)]
