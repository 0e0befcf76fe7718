"""Revokes expired leases and checkpoints the remaining TTL of long-lived leases.

Both operations go through Raft (docs/protocol/lease.md).

A client that renewed in time must not lose its lease because this process was busy or paused. The renewal may still be
unread in a socket when the lease's deadline passes. Deadlines are therefore not compared with the current time. They
are compared with ``Lessor.renewals_read_until``, the time up to which the server has read all incoming requests. This
module updates that time ten times a second.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from math import inf
from typing import Final

from pyetcd.member.constructor_arguments import Loop
from pyetcd.member.proposal import Done
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.lease.lessor import Lessor

PERIOD: Final = 0.5
"""Seconds between two polls for expired leases."""
CLOCK_INTERVAL: Final = 0.1
"""Seconds between updates of the lessor's time. A renewal can be this late and still take effect."""

Propose = Callable[[str, bytes, object, Done], None]


def _no_limit() -> float:
    return inf


class LeaseRevoker:
    """Proposes the revocation of expired leases twice a second. A revocation that fails is proposed again later."""

    def __init__(
        self, lessor: Lessor, propose: Propose, loop: Loop, cutoff_time: Callable[[], float] = _no_limit
    ) -> None:
        """Create a revoker for the leases in ``lessor``.

        ``cutoff_time`` returns a time on the event loop's clock. A lease that expired after that time is not revoked
        yet, because a renewal of the lease may still succeed.
        """
        self._cutoff_time = cutoff_time
        self.lessor = lessor
        self.propose = propose
        self.loop = loop
        self._next_poll = 0.0
        self._in_flight: set[int] = set()  # IDs of the leases whose revocations await their results
        self._cancel: Callable[[], None] | None = None

    def start(self) -> None:
        """Start polling for expired leases.

        This member must already be the primary lessor, which is the member that tracks lease expiry.
        """
        self.lessor.renewals_read_until = self.loop.now()
        self._next_poll = self.lessor.renewals_read_until + PERIOD
        self._schedule_clock_update()

    def stop(self) -> None:
        self._in_flight = set()
        if self._cancel is not None:
            self._cancel()
            self._cancel = None

    def _schedule_clock_update(self) -> None:
        self._cancel = self.loop.later(CLOCK_INTERVAL, self._update_clock)

    def _update_clock(self) -> None:
        """Schedule an update of ``Lessor.renewals_read_until``, the time with which lease deadlines are compared."""
        self._schedule_clock_update()
        # A renewal that has already arrived may still be waiting in a socket. By the end of the next event loop
        # iteration, the event loop is certain to have read it. Only then may the clock advance to the present time.
        self.loop.soon(partial(self.loop.soon, partial(self._advance_read_until, self.loop.now())))

    def _advance_read_until(self, timestamp: float) -> None:
        """Record that the server has read all lease renewals that arrived by ``timestamp``.

        A lease then counts as expired if its deadline is before both ``timestamp`` and ``self._cutoff_time()``. Every
        PERIOD seconds, this method also looks for expired leases and proposes their revocation.
        """
        if self._cancel is None:
            return
        timestamp = min(timestamp, self._cutoff_time())
        self.lessor.renewals_read_until = max(timestamp, self.lessor.renewals_read_until)
        if timestamp >= self._next_poll:
            self._next_poll = timestamp + PERIOD
            self._poll(timestamp)

    def _poll(self, timestamp: float) -> None:
        for lease_id in self.lessor.expired(timestamp):
            # A second revocation could follow a new grant of the same ID in the log, and revoke the new lease.
            if lease_id not in self._in_flight:
                self._in_flight.add(lease_id)
                request = rpc.LeaseRevokeRequest(ID=lease_id)
                done = partial(_forget, self._in_flight, lease_id)
                self.propose("lease_revoke", request.SerializeToString(), request, done)
        if due := self.lessor.due_checkpoints(timestamp):
            checkpoints = [rpc.LeaseCheckpoint(ID=lease_id, remaining_TTL=remaining) for lease_id, remaining in due]
            checkpoint = rpc.LeaseCheckpointRequest(checkpoints=checkpoints)
            self.propose("lease_checkpoint", checkpoint.SerializeToString(), checkpoint, _ignore)


def _forget(in_flight: set[int], lease_id: int, result: object) -> None:
    in_flight.discard(lease_id)


def _ignore(result: object) -> None:
    """Ignore the result of a lease checkpoint proposal, because no client waits for that result."""
