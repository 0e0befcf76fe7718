"""Replicate the source's leases to the mirror, with the same IDs, granted TTLs and remaining TTLs."""

from __future__ import annotations

from collections.abc import Iterable
from threading import Lock

from pyetcd.pb import mirror_pb2 as mirror
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.leases import describe_leases, lease_ids

from ..mirror_interface import MirrorMember


class LeaseSync:
    """Replicates the source's leases. ``granted_ttls`` maps the ID of each lease in the mirror to its granted TTL."""

    def __init__(self, source: ClusterClient, member: MirrorMember) -> None:
        self.source = source
        self.member = member
        self.granted_ttls = member.leases()
        self._lock = Lock()

    def fetch_missing(self, ids: Iterable[int]) -> list[mirror.MirroredLease]:
        """Find the leases in ``ids`` that the mirror does not have, fetch them from the source, and return them.

        The method also caches the fetched leases in ``self.granted_ttls``. The result omits a lease that has expired or
        was revoked at the source, because replication will soon delete that lease's keys.
        """
        with self._lock:
            new = sorted({each for each in ids if each and each not in self.granted_ttls})
            if not new:
                return []
            described = describe_leases(self.source, new)
            self.granted_ttls.update({each.ID: each.grantedTTL for each in described})
            return [mirror.MirroredLease(ID=each.ID, TTL=each.grantedTTL) for each in described]

    def reload_cache(self) -> None:
        """Reload ``self.granted_ttls``, the cache of the mirror's leases.

        Call this method after a failed write to the mirror, because the cache may list a lease that was never stored.
        """
        with self._lock:
            self.granted_ttls = self.member.leases()

    def source_ids(self) -> list[int]:
        """Return the IDs of the source's leases.

        If the source is kine, which cannot list its leases, return the IDs of the mirror's leases instead. The mirror
        learns these IDs from the replicated keys.
        """
        return list(self.member.leases()) if self.source.is_kine else lease_ids(self.source)

    def refresh(self) -> dict[int, float]:
        """Replicate lease grants, lease deletions and remaining TTLs. Return the remaining TTLs by lease ID."""
        described = {each.ID: each for each in describe_leases(self.source, self.source_ids())}
        self.source.identity.check_still_same()  # check that the responses came from the source
        with self._lock:
            known = self.member.leases()
            new = [
                mirror.MirroredLease(ID=each.ID, TTL=each.grantedTTL)
                for each in described.values()
                if known.get(each.ID) != each.grantedTTL
            ]
            ended = sorted(known.keys() - described.keys())
            if new or ended:
                self.member.apply_changes([mirror.MirrorRequest(leases=new, ended_leases=ended).SerializeToString()])
            self.granted_ttls = self.member.leases()
        remaining = {each.ID: max(float(each.TTL), 0.0) + 1.0 for each in described.values()}  # the source rounds down
        self.member.set_remaining_ttls(remaining)
        return remaining
