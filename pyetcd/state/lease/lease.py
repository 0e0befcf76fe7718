"""One lease: its record on disk and its life.

Its life, as a client could tell it:

    PAUSED ──promote──▶ RUNNING ──time──▶ EXPIRED ──revoke──▶ GONE
       ◀──demote─────────┘  ▲ renew          │
       ◀──demote─────────────────────────────┘

PAUSED: this member is not the leader, nothing expires here.  EXPIRED: the deadline has passed and the revoke is on its
way through the log; a renewal may not revive it.  Every state with every input: tests/state/lease/test_lease_states.py.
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
"""Revokes a second."""
_UINT64: Final = (1 << 64) - 1


class LeaseState(Enum):
    PAUSED = "paused"
    RUNNING = "running"
    EXPIRED = "expired"
    GONE = "gone"


class Lease:
    """One lease and its keys.

    ttl           seconds, as granted
    deadline      in seconds of the caller's clock, ``inf`` while paused
    checkpointed  remaining seconds at the last checkpoint, 0 when there is none
    waiters       called once, when a renewal that found the lease expired can be decided (it is gone or paused)
    """

    __slots__ = ("checkpointed", "deadline", "id", "keys", "proposed_checkpoint", "ttl", "waiters")

    def __init__(self, id: int, ttl: int, checkpointed: int = 0) -> None:
        self.id = id
        self.ttl = ttl
        self.checkpointed = checkpointed
        self.proposed_checkpoint = 0
        """The serial number of a checkpoint that this member proposed and no renewal has reset, or 0."""
        self.deadline = inf
        self.keys: dict[bytes, None] = {}
        self.waiters: list[Callable[[], object]] = []

    @property
    def full(self) -> int:
        """Seconds that a new term of this lease lasts: the checkpoint if there is one, else the granted TTL."""
        return self.checkpointed or self.ttl

    def restart(self, now: float, extend: float = 0.0) -> None:
        self.deadline = now + extend + self.full

    def state(self, now: float) -> LeaseState:
        if self.deadline == inf:
            return LeaseState.PAUSED
        return LeaseState.RUNNING if now < self.deadline else LeaseState.EXPIRED

    def remaining(self, now: float) -> int:
        """Return the whole seconds left, truncated; less than ``ttl`` even within the instant of the grant.

        Official etcd reads its clock again for the answer, so some time has always passed there.
        """
        left = self.deadline - now
        return ceil(left) - 1 if left > 0 else int(left)

    def settle(self) -> None:
        """Wake the renewals that waited for the revoke (or for the leader to change)."""
        waiters, self.waiters = self.waiters, []
        for wake in waiters:
            wake()

    def record(self) -> bytes:
        """Return the leasepb.Lease that lies in the ``lease`` bucket."""
        return LeaseRecord(ID=self.id, TTL=self.ttl, RemainingTTL=self.checkpointed).SerializeToString()


def record_key(id: int) -> bytes:
    """Return the bucket key of a lease: eight bytes big-endian, negative ids as their two's complement."""
    return (id & _UINT64).to_bytes(8, "big")


def from_record(value: bytes, min_ttl: int) -> Lease:
    record = LeaseRecord.FromString(value)
    return Lease(record.ID, max(record.TTL, min_ttl), record.RemainingTTL)


def spread_deadlines(leases: Collection[Lease], now: float, extend: float, rate: int = REVOKE_RATE) -> None:
    """Keep leases that were renewed together (a leader change renews all) from all ending in the same second.

    Within each window that starts with the earliest end, three quarters of ``rate`` may end; a later one is moved back
    in proportion (docs/protocol/lease.md#times-after-a-leader-change).  Fewer than ``rate`` leases stay as they are.
    ``extend``: seconds the deadlines were already extended by.
    """
    if len(leases) < rate:
        return
    ordered = sorted(leases, key=lambda lease: (lease.deadline, lease.id))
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
