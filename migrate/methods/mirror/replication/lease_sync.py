"""Replicate leases from the source cluster to pyetcd, preserving each ID, granted TTL and remaining TTL."""

from __future__ import annotations

from collections.abc import Iterable
from threading import Lock

from pyetcd.pb import mirror_pb2 as mirror
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.leases import describe_leases, lease_ids

from ....mirror_interface import MirrorMember


class LeaseSync:
    """Replicates leases from the source cluster to the new pyetcd server.

    The attribute ``granted_ttls`` maps the ID of each replicated lease to its granted TTL.
    """

    def __init__(self, source: ClusterClient, member: MirrorMember) -> None:
        self.source = source
        self.member = member
        self.granted_ttls = member.leases()
        self._lock = Lock()

    def fetch_missing(self, ids: Iterable[int]) -> list[mirror.MirroredLease]:
        """Fetch the leases in ``ids`` from the source cluster, skipping leases that were already copied.

        The method returns the fetched leases, and caches their TTLs in ``self.granted_ttls``. The result omits expired
        and revoked leases, because replication will soon delete their keys.
        """
        with self._lock:
            new = sorted({each for each in ids if each and each not in self.granted_ttls})
            if not new:
                return []
            described = describe_leases(self.source, new)
            self.granted_ttls.update({each.ID: each.grantedTTL for each in described})
            return [mirror.MirroredLease(ID=each.ID, TTL=each.grantedTTL) for each in described]

    def reload_cache(self) -> None:
        """Reload the lease cache ``self.granted_ttls`` from the member that receives the replicated data.

        Call this method after a write to that member fails, because the cache may list a lease that was never stored.
        """
        with self._lock:
            self.granted_ttls = self.member.leases()

    def source_ids(self) -> list[int]:
        """Return the IDs of the source cluster's leases.

        If the source runs kine (an etcd API layer on an SQL database), it cannot list its leases. The method then
        returns the lease IDs that the pyetcd member has learned from the replicated keys.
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
