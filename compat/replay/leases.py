"""Grant and revoke leases on the server under test, so that its leases match the traffic recording.

Granting a lease creates no revision, and neither does revoking a lease that has no keys. The replay can therefore
repeat or undo these changes at any time, and does not need to know their exact order.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from pyetcd.pb import rpc_pb2 as rpc

from .comparison import extended_ttl
from .plan.recording_index import RecordingIndex
from .server_under_test.connection import Candidate


class Leases:
    """Tracks the leases on the server under test. ``ttls`` maps each lease ID to its TTL in the recording."""

    def __init__(self, candidate: Candidate, index: RecordingIndex, initial: Iterable[Sequence[int]]) -> None:
        self.ttls = {lease: ttl for lease, ttl in initial}
        self._candidate, self._index = candidate, index

    def ensure(self, leases: Iterable[int]) -> None:
        """Make sure that the given lease IDs exist on the server under test, by granting any missing leases."""
        for lease in leases:
            if lease not in self.ttls:
                ttl = self._index.lease_ttl(lease)
                if self._candidate.send_as_root(
                    "Lease.LeaseGrant", rpc.LeaseGrantRequest(ID=lease, TTL=extended_ttl(ttl))
                ):
                    self.ttls[lease] = ttl

    def revoke_if_empty(self, leases: Iterable[int]) -> bool:
        """Revoke each of ``leases`` that has no keys. Return True if none of ``leases`` exists afterward."""
        ended = [lease not in self.ttls or (self.keys(lease) == [] and self.revoke(lease)) for lease in leases]
        return all(ended)

    def keys(self, lease: int) -> list[bytes] | None:
        """Return the keys of a lease in ascending order, or None if the server under test does not report them."""
        response = self._candidate.send_as_root(
            "Lease.LeaseTimeToLive", rpc.LeaseTimeToLiveRequest(ID=lease, keys=True)
        )
        return None if response is None else sorted(response.keys)

    def owner_of_deleted_keys(self, revision: int) -> int:
        """Return the lease of all keys that the next revision ``revision`` deletes, or 0 if they share no lease."""
        keys = self._index.deleted_keys(revision) if self.ttls else []
        leases = (self.lease_before(key, revision) for key in keys)
        first = next(leases, 0)
        return first if first and all(lease == first for lease in leases) else 0

    def lease_before(self, key: bytes, revision: int) -> int:
        if (lease := self._index.lease_before(key, revision)) is not None:
            return lease
        found = self._candidate.send_as_root("KV.Range", rpc.RangeRequest(key=key))  # The snapshot has the lease.
        return found.kvs[0].lease if found is not None and found.kvs else 0

    def revoke(self, lease: int) -> bool:
        """Revoke a lease, and return whether the server under test accepted the request."""
        if self._candidate.send_as_root("Lease.LeaseRevoke", rpc.LeaseRevokeRequest(ID=lease)) is None:
            return False
        self.ttls.pop(lease, None)
        return True
