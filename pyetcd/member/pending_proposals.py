"""Pending proposals and their deadlines (docs/protocol/cluster.md#times)."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from pyetcd.errors import DeadlineExceeded, EtcdError, LeaderFailed, NoLeader, NotPrimaryLessor, Timeout
from pyetcd.member.constructor_arguments import Loop
from pyetcd.member.latency_metrics import RequestTimings
from pyetcd.member.proposal import LeaderProposal, Proposal, Result
from pyetcd.member.raft_state import Consensus

AppliedProposal = tuple[Proposal, Result]


class PendingProposals:
    """The proposals of this member that are still waiting for a result, ordered by deadline.

    A proposal can time out even before it reaches the Raft log, for example during an election or on a slow disk.

    Attributes:
        requests: The ordinary proposals that have not been submitted to Raft yet, each with its payload.
        changes: The membership changes that have not been submitted to Raft yet, each with its payload.
        size: The total size of the waiting proposals. The caller of ``add`` must increase it.
    """

    def __init__(
        self,
        consensus: Consensus,
        loop: Loop,
        timeout: float,
        durations: RequestTimings,
        timeout_error: Callable[[float], EtcdError],
    ) -> None:
        """Create an empty queue.

        Args:
            timeout: The number of seconds after which a proposal times out.
            timeout_error: A function that chooses the error for a proposal that has timed out. Its argument is the time
                at which the proposal was made.
        """
        self.failed = self.size = 0
        self._finished_size = 0  # the part of ``size`` that belongs to finished proposals behind an unfinished one
        self.requests: list[tuple[bytes, Proposal]] = []
        self.changes: list[tuple[bytes, Proposal]] = []
        self._undelivered: list[tuple[bytes, Proposal]] = []
        self._consensus = consensus
        self._loop = loop
        self._timeout = timeout
        self._durations = durations
        self._choose_timeout_error = timeout_error
        self._waiting: deque[Proposal] = deque()
        self.add = self._waiting.append

    def __bool__(self) -> bool:
        return bool(self._waiting)

    def count(self) -> int:
        """Return the number of proposals whose callers are still waiting for a result."""
        return sum(1 for proposal in self._waiting if proposal.done is not None)

    def submit(self) -> None:
        """Submit all queued proposals to the Raft engine, which forwards them if another member is the leader.

        If there is no leader, or if this member is transferring its leadership, the proposals stay queued for the next
        leader. This differs from etcd, which rejects proposals during a transfer (``raft proposal dropped``).
        """
        self.drop_canceled()
        try:
            if self.requests:
                self._consensus.engine.propose(self.requests)
                self.requests = []
            while self.changes:
                self._consensus.engine.propose_conf_change(*self.changes[0])
                del self.changes[0]
        except NoLeader:
            """The next tick retries the proposals, unless a new leader is elected first."""

    def drop_canceled(self) -> None:
        """Fail and free the proposals whose clients gave up before Raft accepted them, as etcd does."""
        for _, proposal in self.requests + self.changes if self.changes else self.requests:
            if proposal.call is not None and not proposal.call.open:
                break
        else:
            return
        for proposal in _take_canceled(self.requests) + _take_canceled(self.changes):
            self._fail(proposal, DeadlineExceeded())
        self._forget_all_finished()

    def _forget_all_finished(self) -> None:
        self._finished_size = 0
        waiting = [each for each in self._waiting if each.done is not None]
        self._waiting.clear()
        self._waiting.extend(waiting)
        self.size = sum([each.size for each in waiting])

    def add_undelivered(self, undelivered: list[tuple[bytes, object]]) -> None:
        """Keep proposals that did not reach a leader, so that ``retry_undelivered`` can send them again.

        Each item is a pair of the log entry's data and the proposal.
        """
        for data, proposal in undelivered:
            assert isinstance(proposal, Proposal)
            self._undelivered.append((data, proposal))

    def retry_undelivered(self) -> None:
        """Retry the proposals that did not reach a leader, unless they have timed out in the meantime."""
        if self._undelivered:
            waiting = [each for each in (*self._undelivered, *self.requests) if each[1].done is not None]
            self.requests = sorted(waiting, key=lambda gathered: gathered[1].deadline)
            self._undelivered = []

    def drop_leader_proposals(self) -> None:
        """Fail the proposals that this member generated as the leader and that are not in the log yet.

        This method is called when this member is no longer the leader.
        """
        dropped = [proposal for _, proposal in self.requests if isinstance(proposal, LeaderProposal)]
        if dropped:
            self.requests = [each for each in self.requests if not isinstance(each[1], LeaderProposal)]
            for proposal in dropped:
                self._fail(proposal, NotPrimaryLessor())
            self._forget_finished()

    def fail_lost(self, lost: list[object]) -> None:
        """Fail the proposals that were lost in a leader change.

        Their callers immediately receive the error that they would otherwise receive at the deadline.
        """
        for proposal in lost:
            assert isinstance(proposal, Proposal)
            if proposal.done is not None:
                self._fail(proposal, LeaderFailed())
        self._forget_finished()

    def respond(self, results: list[AppliedProposal]) -> None:
        """Respond to the callers whose entries have been applied."""
        self._durations.record_responses(results, self._loop.now(), self._timeout)
        failed = self._loop.failed
        for proposal, outcome in results:
            if proposal.done is not None:
                self._finished_size += proposal.size
                proposal.finish(outcome, failed)
        self._forget_finished()

    def _forget_finished(self) -> None:
        waiting = self._waiting
        while waiting and waiting[0].done is None:
            size = waiting.popleft().size
            self.size -= size
            self._finished_size -= size
        # A lost proposal stays at the head until its deadline. The threshold keeps the cost per proposal constant.
        if self._finished_size > self.size // 8:
            self._forget_all_finished()

    def fail_all(self, error: EtcdError) -> None:
        """Fail all proposals with ``error``, because none of them will be applied."""
        waiting = list(self._waiting)
        for proposals in (self._waiting, self.requests, self.changes, self._undelivered):
            proposals.clear()
        self.size = 0
        for proposal in waiting:
            self._fail(proposal, error)
        self._finished_size = 0

    def watch_deadlines(self) -> None:
        """Fail the proposals whose deadline has passed, and schedule the next check.

        A proposal that has timed out may still be applied later if its entry is already in the Raft log.
        """
        now = self._loop.now()
        waiting = self._waiting
        unsent = _take_expired(self.requests, now) | _take_expired(self.changes, now)
        while waiting and (waiting[0].done is None or waiting[0].deadline <= now):
            proposal = waiting.popleft()
            self.size -= proposal.size
            if proposal.done is not None:
                self._fail(proposal, self._timeout_error(proposal, proposal in unsent))
            self._finished_size -= proposal.size
        self._loop.later(waiting[0].deadline - now if waiting else self._timeout, self.watch_deadlines)

    def _timeout_error(self, proposal: Proposal, is_unsent: bool) -> EtcdError:
        if is_unsent:
            return Timeout() if self._consensus.engine.leader else DeadlineExceeded()
        return self._choose_timeout_error(proposal.deadline - self._timeout)

    def _fail(self, proposal: Proposal, error: EtcdError) -> None:
        self.failed += 1
        if proposal.done is not None:
            self._finished_size += proposal.size
        self._durations.record_failure(proposal, self._loop.now(), self._timeout)
        proposal.finish(error, self._loop.failed)


def _take_canceled(queue: list[tuple[bytes, Proposal]]) -> list[Proposal]:
    canceled = [proposal for _, proposal in queue if proposal.call is not None and not proposal.call.open]
    queue[:] = [(data, proposal) for data, proposal in queue if proposal.call is None or proposal.call.open]
    return canceled


def _take_expired(queue: list[tuple[bytes, Proposal]], now: float) -> set[Proposal]:
    """Remove and return the proposals whose deadline has passed.  ``queue`` is sorted by deadline."""
    expired: set[Proposal] = set()
    for _, proposal in queue:
        if proposal.deadline > now:
            break
        expired.add(proposal)
    del queue[: len(expired)]
    return expired
