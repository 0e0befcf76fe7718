"""A lease, its stored record and its lifecycle.

On each member, a lease moves through these states:

    State               Event              Next state
    PAUSED              promote            RUNNING
    RUNNING             renew              RUNNING
    RUNNING             deadline passes    EXPIRED
    EXPIRED             revoke             GONE
    RUNNING, EXPIRED    demote             PAUSED

``promote`` means that the member becomes the leader, and ``demote`` means that the member loses leadership.

Only the leader expires leases, so every lease is PAUSED on the other members. An EXPIRED lease has passed its deadline
and is waiting for its revocation. It cannot be renewed.

tests/state/lease/test_lease_states.py tests every transition.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from enum import Enum
from math import ceil, inf
from typing import Final

from pyetcd.pb.lease_pb2 import Lease as LeaseRecord

NO_LEASE: Final = 0
MAX_TTL: Final = 9_000_000_000
REVOKE_RATE: Final = 1000
"""The maximum number of revocations per second."""
_UINT64: Final = (1 << 64) - 1


class LeaseState(Enum):
    PAUSED = "paused"
    RUNNING = "running"
    EXPIRED = "expired"
    GONE = "gone"


class Lease:
    """A lease and its keys.

    Attributes:
        ttl: The granted TTL in seconds.
        deadline: The expiry time in seconds on the monotonic clock, or ``inf`` if this member is not the leader.
        checkpointed: The remaining TTL in seconds that the leader last saved through the Raft log (a checkpoint), or 0
            if there is no checkpoint.
        waiters: One callback for each renewal request that arrived after the lease had expired. The callbacks run when
            the lease is revoked or when this member loses leadership.
    """

    __slots__ = ("checkpointed", "deadline", "id", "keys", "proposed_checkpoint", "ttl", "waiters")

    def __init__(self, id: int, ttl: int, checkpointed: int = 0) -> None:
        self.id = id
        self.ttl = ttl
        self.checkpointed = checkpointed
        self.proposed_checkpoint = 0
        """The serial number of the last TTL checkpoint that this member proposed for the lease.

        The value is 0 if there is no such checkpoint, or if a renewal has reset the checkpoint.
        """
        self.deadline = inf
        self.keys: dict[bytes, None] = {}
        self.waiters: list[Callable[[], object]] = []

    @property
    def restart_ttl(self) -> int:
        """The TTL in seconds from which a new leader restarts this lease's timer.

        If a leader has saved the lease's remaining TTL (a checkpoint), this is the saved TTL. Otherwise, this is the
        granted TTL.
        """
        return self.checkpointed or self.ttl

    def restart(self, now: float, extend: float = 0.0) -> None:
        self.deadline = now + extend + self.restart_ttl

    def state(self, now: float) -> LeaseState:
        if self.deadline == inf:
            return LeaseState.PAUSED
        return LeaseState.RUNNING if now < self.deadline else LeaseState.EXPIRED

    def remaining(self, now: float) -> int:
        """Return the remaining TTL in whole seconds.

        The result is rounded down. If exactly N seconds remain, the result is N - 1. For example, a 10-second lease
        reports 9 at the instant of its grant. etcd also reports 9, because a little time passes before etcd computes
        the remaining TTL.
        """
        left = self.deadline - now
        return ceil(left) - 1 if left > 0 else int(left)

    def wake_waiters(self) -> None:
        """Wake the renewal requests that arrived after this lease had expired.

        Such a request is not answered until the lease has been revoked or the leader has changed.
        """
        waiters, self.waiters = self.waiters, []
        for wake in waiters:
            wake()

    def to_record(self) -> bytes:
        """Return the encoded leasepb.Lease for the ``lease`` bucket."""
        return LeaseRecord(ID=self.id, TTL=self.ttl, RemainingTTL=self.checkpointed).SerializeToString()


def record_key(id: int) -> bytes:
    """Return the bucket key of a lease: its ID as eight big-endian bytes, in two's complement if the ID is negative."""
    return (id & _UINT64).to_bytes(8, "big")


def from_record(value: bytes, min_ttl: int) -> Lease:
    record = LeaseRecord.FromString(value)
    return Lease(record.ID, max(record.TTL, min_ttl), record.RemainingTTL)


def spread_deadlines(leases: Collection[Lease], now: float, extend: float, rate: int = REVOKE_RATE) -> None:
    """Delay the deadlines of some leases, so that not too many leases expire in the same second.

    A new leader needs this function because it restarts the timers of all leases at once. See
    docs/protocol/lease.md#times-after-a-leader-change.

    Args:
        extend: The grace period in seconds that the new leader has given every lease. A delayed lease keeps this grace
            period.
        rate: The maximum number of revocations per second. If there are fewer than ``rate`` leases in total, no lease
            is delayed.
    """
    if len(leases) < rate:
        return
    ordered = sorted(leases, key=lambda lease: (lease.deadline, lease.id))
    # The deadlines are grouped into windows of about one second. In each window, the first ``target`` leases keep their
    # deadlines. Each further lease is delayed, and the delay grows with its position in the window.
    target = 3 * rate // 4
    window_start = ordered[0].deadline - now
    window_end = window_start + 1.0
    ends = 0
    for lease in ordered:
        remaining = lease.deadline - now
        if remaining > window_end:
            window_start = remaining
            window_end = window_start + 1.0
            ends = 1
            continue
        ends += 1
        if ends <= target:
            continue
        delay = ends / target - (remaining - window_start)
        window_end = window_start + delay
        lease.restart(now, delay + extend)
