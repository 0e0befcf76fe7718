"""Grants, renews, expires and revokes leases (docs/protocol/lease.md).

Every member applies grants and revocations, but only the primary (the leader) tracks expiry. All times are in seconds
on one monotonic clock, and are passed in as ``now``.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from math import ceil, inf
from typing import Final

from pyetcd.errors import LeaseExists, LeaseNotFound, LeaseTTLTooLarge, NotPrimaryLessor
from pyetcd.state.lease.expiry_queue import DueQueue
from pyetcd.state.lease.lease import MAX_TTL, NO_LEASE, Lease, LeaseState, from_record, record_key, spread_deadlines
from pyetcd.state.mvcc.backend import Backend, Bucket

EXPIRED_LIMIT: Final = 500
"""The maximum number of leases that one expired() call returns.

Two calls per second give etcd's rate of 1000 per second.
"""
RETRY_SECONDS: Final = 3.0
"""Seconds after which an expired lease is reported again if it has not been revoked."""
CHECKPOINT_LIMIT: Final = 1000
"""The maximum number of lease checkpoints in one log entry."""


class Lessor:
    """The lease manager (lessor) of a member, which holds all leases and their attached keys.

    Attributes:
        min_ttl: The minimum TTL in seconds. A lower TTL is silently raised to this minimum.
        checkpoint_interval: Seconds between checkpoints of a long lease's remaining TTL. None disables checkpoints,
            which is etcd's default.
    """

    __slots__ = (
        "_backend",
        "_checkpoints",
        "_expiries",
        "_lease_of",
        "_leases",
        "changed_ids",
        "checkpoint_interval",
        "checkpoint_serial",
        "expired_count",
        "granted_count",
        "granted_seconds",
        "granted_ttl_buckets",
        "min_ttl",
        "primary",
        "renewals_count_from",
        "renewals_read_until",
        "renewed_count",
        "revoked_count",
    )

    def __init__(self, backend: Backend, min_ttl: int = 2, checkpoint_interval: float | None = None) -> None:
        self._backend = backend
        self.min_ttl = min_ttl
        self.checkpoint_interval = checkpoint_interval
        self.checkpoint_serial = 0
        """The number of checkpoints that ``due_checkpoints`` has returned."""
        self.primary = False
        self.renewals_count_from = -inf  # an earlier renewal lasts as if it were made at this time
        self.renewals_read_until = inf
        """The time up to which all incoming renewals have been read. The member updates this value."""
        self.granted_count = self.renewed_count = self.revoked_count = self.expired_count = 0  # for the metrics
        self.granted_seconds = 0
        self.granted_ttl_buckets = [0] * (MAX_TTL.bit_length() + 1)
        """The numbers of leases granted with a TTL of at most 1, 2, 4, 8... seconds."""
        self.changed_ids: set[int] | None = None
        """If this attribute is a set, the lessor adds the ID of each lease that is granted, changed or removed."""
        self._leases: dict[int, Lease] = {}
        self._lease_of: dict[bytes, int] = {}
        self._expiries = DueQueue()
        self._checkpoints = DueQueue()

    # -- applied from the log ---------------------------------------------------------------------------------

    def grant(self, id: int, ttl: int, now: float) -> int:
        """Grant a lease and return its TTL, which is at least ``min_ttl``.

        Raises LeaseNotFound if ``id`` is 0, LeaseTTLTooLarge if ``ttl`` exceeds MAX_TTL, and LeaseExists if the ID is
        already in use.
        """
        if id == NO_LEASE:
            raise LeaseNotFound
        if ttl > MAX_TTL:
            raise LeaseTTLTooLarge
        if id in self._leases:
            raise LeaseExists
        lease = self._leases[id] = Lease(id, max(ttl, self.min_ttl))
        self._backend.put(Bucket.LEASE, record_key(id), lease.to_record())
        self._record_change(id)
        self.granted_count += 1
        self.granted_seconds += lease.ttl
        self.granted_ttl_buckets[(lease.ttl - 1).bit_length()] += 1
        if self.primary:
            self._start(lease, now)
        return lease.ttl

    def revoke(self, id: int) -> list[bytes]:
        """Remove a lease and return its keys in ascending order.

        The caller must delete the keys in one revision. Raises LeaseNotFound if the lease does not exist.
        """
        lease = self._leases.pop(id, None)
        if lease is None:
            raise LeaseNotFound
        self._record_change(id)
        self.revoked_count += 1
        self._backend.delete(Bucket.LEASE, record_key(id))
        self._expiries.discard(id)
        self._checkpoints.discard(id)
        for key in lease.keys:
            del self._lease_of[key]
        lease.wake_waiters()
        return sorted(lease.keys)

    def attach(self, id: int, key: bytes) -> None:
        """Attach ``key`` to the lease ``id``, and detach the key from any other lease.

        Raises LeaseNotFound if the lease ``id`` does not exist.
        """
        lease = self._leases.get(id)
        if lease is None:
            raise LeaseNotFound
        before = self._lease_of.get(key)
        if before is not None and before != id:
            del self._leases[before].keys[key]
        self._lease_of[key] = id
        lease.keys[key] = None

    def detach(self, id: int, key: bytes) -> None:
        """Detach ``key`` from the lease ``id``. Do nothing if the key is not attached to that lease."""
        if self._lease_of.get(key) == id:
            del self._lease_of[key]
            del self._leases[id].keys[key]

    def checkpoint(self, id: int, remaining: int, now: float) -> None:
        """Save a checkpoint, which records that the lease ``id`` has ``remaining`` seconds left.

        A new leader restarts the lease's timer from the checkpoint instead of from the granted TTL. Pass 0 to clear the
        checkpoint.
        """
        lease = self._leases.get(id)
        if lease is None:
            return
        lease.checkpointed = remaining
        self._backend.put(Bucket.LEASE, record_key(id), lease.to_record())
        if self.primary:
            self._schedule_checkpoint(lease, now)

    def mirror(self, id: int, ttl: int, now: float) -> None:
        """Copy a lease from another cluster. If the lease ``id`` already exists, only update its TTL."""
        lease = self._leases.get(id)
        if lease is None:
            self.grant(id, ttl, now)
        elif lease.ttl != ttl:
            lease.ttl, lease.checkpointed = ttl, 0
            self._record_change(id)
            self._backend.put(Bucket.LEASE, record_key(id), lease.to_record())

    # -- queries ----------------------------------------------------------------------------------------------

    def lease_of_key(self, key: bytes) -> int:
        """Return the ID of the lease that ``key`` is attached to, or 0 if the key has no lease."""
        return self._lease_of.get(key, NO_LEASE)

    def attached(self, keys: Iterable[bytes]) -> list[tuple[bytes, int]]:
        """Return a ``(key, lease ID)`` pair for each key in ``keys`` that is attached to a lease."""
        lease_of = self._lease_of
        return [(key, lease_of[key]) for key in keys if key in lease_of] if lease_of else []

    def __contains__(self, id: int) -> bool:
        return id in self._leases

    def keys(self, id: int) -> list[bytes]:
        """Return the keys of a lease in the order in which they were attached. An unknown lease has no keys."""
        lease = self._leases.get(id)
        return list(lease.keys) if lease is not None else []

    def keys_view(self, id: int) -> Collection[bytes]:
        """Return the keys that are attached to the lease ``id``.

        An unknown lease has no keys.

        The result is not a copy, so do not use the result after the lease has changed.
        """
        lease = self._leases.get(id)
        return lease.keys if lease is not None else ()

    def time_to_live(self, id: int, now: float, with_keys: bool = True) -> tuple[int, int, list[bytes]] | None:
        """Return a lease's granted TTL, remaining TTL and keys, or None if the lease does not exist.

        Both TTLs are in seconds. Raises NotPrimaryLessor if the lease exists but this member is not the leader, because
        only the leader tracks the remaining TTL.
        """
        lease = self._leases.get(id)
        if lease is None:
            return None
        if lease.deadline == inf:
            raise NotPrimaryLessor
        remaining = lease.remaining(now)
        if lease.deadline == self.renewals_count_from + lease.ttl:  # As in etcd, a renewed lease shows no extra time.
            remaining = min(remaining, lease.ttl - 1)
        return lease.ttl, remaining, list(lease.keys) if with_keys else []

    def leases(self, now: float) -> list[int]:
        """Return the IDs of all leases in order of expiry."""
        return [lease.id for lease in sorted(self._leases.values(), key=lambda each: (each.deadline, each.id))]

    def granted_ttls(self, ids: Iterable[int] | None = None) -> dict[int, int]:
        """Return the granted TTL in seconds of each existing lease in ``ids``, or of all leases if ``ids`` is None."""
        leases = self._leases
        return {id: leases[id].ttl for id in (leases if ids is None else ids) if id in leases}

    def state(self, id: int, now: float) -> LeaseState:
        lease = self._leases.get(id)
        return LeaseState.GONE if lease is None else lease.state(now)

    def __len__(self) -> int:
        return len(self._leases)

    # -- primary only -----------------------------------------------------------------------------------------

    def renew(self, id: int, now: float) -> int | None:
        """Renew a lease. Raises NotPrimaryLessor if this member is not the leader.

        Returns:
            One of three values:

            - The lease's TTL in seconds, if the lease was renewed.
            - None, if the lease does not exist.
            - 0, if the lease has expired but is not revoked yet. The caller must then delay its response until the
              lease is revoked (see ``add_revoke_waiter``).
        """
        if not self.primary:
            raise NotPrimaryLessor
        lease = self._leases.get(id)
        if lease is None:
            return None
        # A renewal that arrived in time must succeed, even if it then waited in a socket until after the deadline. The
        # lease therefore counts as expired only once all requests from before its deadline have been read.
        if now >= lease.deadline <= self.renewals_read_until:
            return 0
        lease.deadline = max(now, self.renewals_count_from) + (lease.checkpointed or lease.ttl)
        if lease.checkpointed:  # the deadline may have moved earlier
            self._expiries.schedule(id, lease.deadline)
        self.renewed_count += 1
        return lease.ttl

    def renew_if_running(self, id: int, now: float) -> int:
        """Renew a lease and return its TTL in seconds. This method is a fast path for the common case of ``renew``.

        In the following cases, return 0 and do not renew the lease:

        - The lease is unknown or has expired.
        - This member is not the leader.
        - The lease has a checkpoint (a saved remaining TTL), or the leader has proposed a checkpoint for the lease.
        """
        lease = self._leases.get(id)
        if lease is None or lease.checkpointed or lease.proposed_checkpoint or not now < lease.deadline < inf:
            return 0
        lease.deadline = (now if now > self.renewals_count_from else self.renewals_count_from) + lease.ttl
        self.renewed_count += 1
        return lease.ttl

    def postpone_expiry(self, id: int, now: float) -> None:
        """Give a running lease its full TTL, on behalf of a renewal whose acknowledgment is delayed.

        Unlike an acknowledgment, a later deadline promises nothing, so it needs no confirmation by a quorum.
        """
        lease = self._leases.get(id)
        if lease is not None and lease.deadline > min(now, self.renewals_read_until):
            lease.deadline = max(lease.deadline, now + lease.ttl)

    def has_checkpoint(self, id: int) -> bool:
        """Return whether this member is the leader and the lease ``id`` has a stored or proposed checkpoint.

        A checkpoint is a copy of the lease's remaining TTL that every member stores. If the result is True, the caller
        must clear the checkpoint through the Raft log before renewing the lease.
        """
        # A checkpoint that is only proposed counts too, because the next leader may still apply it. A stored checkpoint
        # counts even if checkpoints are disabled on this member.
        lease = self._leases.get(id)
        return self.primary and lease is not None and (lease.checkpointed > 0 or lease.proposed_checkpoint > 0)

    def clear_proposed_checkpoint(self, id: int, serial: int) -> None:
        """Forget that the leader has proposed a checkpoint (a saved remaining TTL) for the lease ``id``.

        Before renewing a lease, the leader clears the lease's checkpoint through the Raft log, so that a new leader
        cannot restart the lease from an outdated TTL. The caller must call this method once that log entry is applied.

        Args:
            serial: The value of ``self.checkpoint_serial`` when the log entry was proposed. If the leader has proposed
                a newer checkpoint for the lease since then, this method does nothing.
        """
        lease = self._leases.get(id)
        if lease is not None and lease.proposed_checkpoint <= serial:
            lease.proposed_checkpoint = 0

    def add_revoke_waiter(self, id: int, wake: Callable[[], object]) -> None:
        """Register ``wake`` as a one-time callback for the lease ``id``, which has expired but is not yet revoked.

        The callback runs when the lease is revoked or when this member loses leadership.
        """
        self._leases[id].waiters.append(wake)

    def expired(self, now: float, limit: int = EXPIRED_LIMIT) -> list[int]:
        """Return the IDs of up to ``limit`` expired leases, which the caller must revoke.

        If a returned lease still exists RETRY_SECONDS later, this method returns its ID again.
        """
        due: list[int] = []
        while len(due) < limit and (id := self._expiries.pop_due(now)) is not None:
            deadline = self._leases[id].deadline
            if deadline > now:
                self._expiries.schedule(id, deadline)
                continue
            due.append(id)
            self.expired_count += 1
            self._expiries.schedule(id, now + RETRY_SECONDS)
        return due

    def due_checkpoints(self, now: float, limit: int = CHECKPOINT_LIMIT) -> list[tuple[int, int]]:
        """Return the ID and the remaining TTL of each lease that is due for a checkpoint.

        The TTLs are in seconds, rounded up. The caller proposes the result as one LeaseCheckpointRequest.
        """
        due: list[tuple[int, int]] = []
        while len(due) < limit and (id := self._checkpoints.pop_due(now)) is not None:
            lease = self._leases[id]
            remaining = ceil(lease.deadline - now)
            if 0 < remaining < lease.ttl:
                due.append((id, remaining))
                self.checkpoint_serial += 1
                lease.proposed_checkpoint = self.checkpoint_serial
        return due

    def promote(self, now: float, extend: float) -> None:
        """Start tracking lease expiry, because this member has become the leader.

        The timer of every lease restarts, with ``extend`` seconds added. If too many leases would then expire in the
        same second, their deadlines are spread out.
        """
        self.primary = True
        self._expiries.clear()
        self._checkpoints.clear()
        for lease in self._leases.values():
            lease.restart(now, extend)
        spread_deadlines(self._leases.values(), now, extend)
        for lease in self._leases.values():
            self._expiries.schedule(lease.id, lease.deadline)
            self._schedule_checkpoint(lease, now)

    def set_remaining(self, id: int, remaining: float, now: float) -> None:
        """Make a lease expire in ``remaining`` seconds.

        Do nothing if the lease is unknown or if this member is not the leader.
        """
        lease = self._leases.get(id)
        if lease is not None and self.primary:
            lease.deadline = now + remaining
            self._expiries.schedule(id, lease.deadline)

    def demote(self) -> None:
        """Stop being the primary lessor (the leader that manages leases). Leases stop expiring on this member."""
        self.primary = False
        self._expiries.clear()
        self._checkpoints.clear()
        for lease in list(self._leases.values()):
            lease.deadline = inf
            lease.wake_waiters()

    # -- restart ----------------------------------------------------------------------------------------------

    def load(self, attachments: Iterable[tuple[bytes, int]] = ()) -> None:
        """Load all leases from the backend. No lease expires until this member becomes the leader (``promote``).

        Args:
            attachments: A ``(key, lease ID)`` pair for each key that has a lease. A pair is ignored if its lease does
                not exist.
        """
        for lease in list(self._leases.values()):
            lease.deadline = inf
        old_leases, self._leases, self._lease_of = self._leases, {}, {}
        self.primary = False
        self._expiries.clear()
        self._checkpoints.clear()
        for _, value in self._backend.scan(Bucket.LEASE, b"", None):
            lease = from_record(value, self.min_ttl)
            self._leases[lease.id] = lease
        for key, id in attachments:
            if id in self._leases:
                self.attach(id, key)
        if self.changed_ids is not None:
            self.changed_ids.update(old_leases, self._leases)
        for lease in old_leases.values():
            lease.wake_waiters()

    # -- internals --------------------------------------------------------------------------------------------

    def _record_change(self, id: int) -> None:
        if self.changed_ids is not None:
            self.changed_ids.add(id)

    def _start(self, lease: Lease, now: float) -> None:
        lease.restart(now)
        self._expiries.schedule(lease.id, lease.deadline)
        self._schedule_checkpoint(lease, now)

    def _schedule_checkpoint(self, lease: Lease, now: float) -> None:
        interval = self.checkpoint_interval
        if interval is not None and lease.restart_ttl > interval:
            self._checkpoints.schedule(lease.id, now + interval)

    def check(self) -> None:
        """Assert every invariant. Tests use this method."""
        self._expiries.check()
        self._checkpoints.check()
        attached = {key: lease.id for lease in self._leases.values() for key in lease.keys}
        assert attached == self._lease_of
        assert len(self._expiries) == (len(self._leases) if self.primary else 0)
        assert all((lease.deadline < inf) == self.primary for lease in self._leases.values())
        records = self._backend.scan(Bucket.LEASE, b"", None)
        assert dict(records) == {record_key(id): lease.to_record() for id, lease in self._leases.items()}
