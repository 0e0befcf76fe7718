"""Linearizable reads in a multi-node cluster (docs/protocol/cluster.md#way-of-a-call).

Each read waits for a read index from the leader, and then until this member has applied the entry at that index.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from typing import Final

from pyetcd.base.event_loop_interface import WaitingCall
from pyetcd.base.log_interface import NO_LOG, LineLog
from pyetcd.consensus.raft.ready import ReadState
from pyetcd.errors import EtcdError, LeaderChanged, NoLeader, Timeout, TooManyRequests
from pyetcd.go_compat.flag_values import format_duration
from pyetcd.member.constructor_arguments import Loop
from pyetcd.member.queue_limits import MAX_READ_BYTES, REQUEST_OVERHEAD
from pyetcd.member.raft_state import Consensus

Action = Callable[[EtcdError | None], object]

RETRY_SECONDS: Final = 0.5
"""Seconds after which the engine repeats an unanswered ReadIndex request."""
_SLOW: Final = "waiting for ReadIndex response took too long, retrying"
_NOT_ANSWERED: Final = "timed out waiting for read index response (local node might have slow network)"


class PendingRead:
    """A pending linearizable read. ``index`` is its read index, or None until the leader has responded."""

    __slots__ = ("action", "call", "deadline", "index", "size")

    def __init__(self, action: Action, deadline: float, call: WaitingCall | None, size: int) -> None:
        self.size = size
        self.action: Action | None = action
        self.call = call
        self.deadline = deadline
        self.index: int | None = None


class QuorumCheck:
    """A ReadIndex request by which a leader confirms its leadership.

    Once a quorum has responded, the callback ``confirmed`` is called with the read index.
    """

    __slots__ = ("confirmed",)

    def __init__(self, confirmed: Callable[[int], object]) -> None:
        self.confirmed = confirmed


class PendingReads:
    """The pending linearizable reads, in order of arrival."""

    def __init__(self, consensus: Consensus, loop: Loop, timeout: float, log: LineLog = NO_LOG) -> None:
        """Create an empty queue of linearizable reads.

        ``timeout`` is the maximum number of seconds that a read waits for the leader's ReadIndex response. The read
        then waits, without a timeout, until this member has applied the log up to that index.
        """
        self.failed = 0  # reads that failed because the leader changed
        self.slow = 0  # reads that timed out
        self._size = 0
        self._consensus = consensus
        self._loop = loop
        self._timeout = timeout
        self._log = log
        self._unconfirmed: deque[PendingRead] = deque()
        self.confirmed_reads: deque[PendingRead] = deque()  # the reads that wait until their read index is applied
        self._final_error: EtcdError | None = None

    def count(self) -> int:
        """Return the number of pending reads."""
        return sum(read.action is not None for read in (*self._unconfirmed, *self.confirmed_reads))

    def add(self, action: Action, call: WaitingCall | None = None, size: int = 0) -> None:
        """Queue a linearizable read.

        The callback ``action`` is called with None once the read can be served, or with an error if the read fails.
        ``call`` is the waiting RPC, if any, and ``size`` is the size of its request. If the client gives up, ``action``
        may never be called.
        """
        if self._final_error is not None:
            action(self._final_error)
            return
        if self._size > MAX_READ_BYTES:
            action(TooManyRequests())
            return
        read = PendingRead(action, self._loop.now() + self._timeout, call, size + REQUEST_OVERHEAD)
        self._size += read.size
        if not self._unconfirmed:
            self._loop.later(RETRY_SECONDS, self._watch_deadlines)
        self._unconfirmed.append(read)
        try:
            self._consensus.engine.read_index(read)
        except NoLeader:
            """The read fails when a leader is elected, or else at its deadline."""

    def on_read_states(self, states: Iterable[ReadState]) -> None:
        """Handle Raft's responses to ReadIndex requests.

        ``states`` holds ``(request, read index)`` pairs, and must be sorted by read index. If the request is a client's
        read (PendingRead), the method queues the read until the read index has been applied. If the request is a
        leadership check (QuorumCheck), the method runs the check's callback.
        """
        for read, index in states:
            if not isinstance(read, PendingRead):
                assert isinstance(read, QuorumCheck)
                read.confirmed(index)
            elif read.action is not None:
                read.index = index
                self.confirmed_reads.append(read)

    def serve(self, applied: int) -> None:
        """Serve the reads whose read index is at most ``applied``, the index of the last applied entry."""
        confirmed = self.confirmed_reads
        while confirmed and confirmed[0].index is not None and confirmed[0].index <= applied:
            self._end(confirmed.popleft(), None)

    def drop_canceled(self) -> None:
        """Free the requests of the clients that have given up."""
        if not self._size:
            return
        for read in self.confirmed_reads:
            self._drop_if_canceled(read)
        self.confirmed_reads = deque([read for read in self.confirmed_reads if read.action is not None])
        for read in reversed(self._unconfirmed):
            if read.index is not None:
                break
            self._drop_if_canceled(read)

    def _drop_if_canceled(self, read: PendingRead) -> None:
        if read.action is not None and read.call is not None and not read.call.open:
            read.action = None
            read.call = None
            self._size -= read.size

    def leader_changed(self) -> None:
        """Fail the reads that are still waiting for a read index from the previous leader.

        The reads fail with LeaderChanged, regardless of whether this member was the leader or a follower.
        """
        waiting, self._unconfirmed = self._unconfirmed, deque()
        for read in waiting:
            if read.index is None and read.action is not None:
                self.failed += 1
                self._end(read, LeaderChanged())

    def fail_all(self, error: EtcdError) -> None:
        """Fail all current and future reads with ``error``, because no more responses will arrive."""
        self._final_error = error
        waiting = (*self._unconfirmed, *self.confirmed_reads)
        self._unconfirmed.clear()
        self.confirmed_reads.clear()
        for read in waiting:
            self._end(read, error)

    def _watch_deadlines(self) -> None:
        now, waiting = self._loop.now(), self._unconfirmed
        slow = self.slow
        while waiting and (waiting[0].index is not None or waiting[0].deadline <= now):
            read = waiting.popleft()
            if read.index is None:
                self.slow += 1
                self._end(read, Timeout())
        if self.slow > slow:
            self._log.warn(_NOT_ANSWERED, timeout=format_duration(self._timeout))
        if waiting:
            left = waiting[0].deadline - now
            if left <= self._timeout - RETRY_SECONDS:
                retry = {
                    "sent-request-id": self._consensus.engine.last_read_index_id,
                    "retry-timeout": format_duration(RETRY_SECONDS),
                }
                self._log.warn(_SLOW, retry)
            self._loop.later(min(left, RETRY_SECONDS), self._watch_deadlines)

    def _end(self, read: PendingRead, error: EtcdError | None) -> None:
        action, read.action = read.action, None
        if action is not None:
            self._size -= read.size
            try:
                action(error)
            except Exception as failure:
                self._loop.failed(failure, read.call)
