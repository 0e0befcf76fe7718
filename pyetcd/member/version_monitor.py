"""Updates the cluster version and the storage version to match the members' versions and any downgrade.

The members agree on the cluster version through the Raft log. The storage version is local to each member and follows
the cluster version.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from pyetcd.base.cluster_version import FIRST_VERSION, ClusterVersion, next_version, parse_stored
from pyetcd.errors import DiskFailure, EtcdError
from pyetcd.member.member import Member
from pyetcd.member.proposal import Result
from pyetcd.pb import membership_pb2 as membership
from pyetcd.state.apply.result import ApplyResult
from pyetcd.state.mvcc.backend import Bucket

PERIOD: Final = 4.0
"""Seconds between two polls, as in etcd."""
STORAGE_VERSION: Final = b"storageVersion"
UNDECIDED: Final = str(FIRST_VERSION).encode()


OnVersions = Callable[[Sequence[ClusterVersion] | None], object]
"""Receives the versions of the other members, or None if any member did not respond."""


class VersionMonitor:
    """Keeps the cluster version up to date.

    The leader polls the versions of all members every PERIOD seconds, and proposes a new cluster version if necessary.

    Args:
        server_version: The version of this server.
        query_peers: A function that queries the versions of the other members.
        downgrade_check: How often the leader checks whether a downgrade is complete, in seconds.
        downgraded: A callback that receives the target version when a downgrade is complete.
    """

    def __init__(
        self,
        member: Member,
        server_version: ClusterVersion,
        query_peers: Callable[[OnVersions], object],
        downgrade_check: float = PERIOD,
        downgraded: Callable[[str], object] = str,
    ) -> None:
        self.member = member
        self.server_version = server_version
        self._query_peers = query_peers
        self._downgrade_check = downgrade_check
        self._downgraded = downgraded
        self._logged = member.membership.version  # the cluster version that was last reported in the log
        self._cancels: dict[str, Callable[[], None]] = {}

    def start(self) -> None:
        """Start the periodic checks of the cluster version and of any downgrade."""
        self._cancels["version"] = self.member.later(PERIOD, self._poll)
        if self._downgrade_check > 0:  # --downgrade-check-time=0 disables the check.
            self._cancels["downgrade"] = self.member.later(self._downgrade_check, self._poll_downgrade)

    def stop(self) -> None:
        for cancel in self._cancels.values():
            cancel()
        self._cancels.clear()

    def update(self, done: Callable[[EtcdError | None], object]) -> None:
        """Check the members' versions now.

        ``done`` receives None once the cluster version and the storage version are up to date. If the update fails,
        ``done`` receives the error.
        """
        self._query_all(lambda versions: self._decide(done, min(versions, default=None)))

    def _query_all(self, on_versions: Callable[[Sequence[ClusterVersion]], object]) -> None:
        """Query the versions of all members. ``on_versions`` receives an empty list if any member did not respond."""
        if len(self.member.membership.members) == 1:
            on_versions([self.server_version])
        else:
            self._query_peers(lambda others: on_versions([] if others is None else [self.server_version, *others]))

    def _decide(self, done: Callable[[EtcdError | None], object], lowest: ClusterVersion | None) -> None:
        known = self.member.membership
        agreed = parse_stored(known.version) if known.version else None
        wanted = next_version(agreed, lowest, known.downgrade)
        if wanted is None:
            self._update_storage_version()
            done(None)
            return
        if agreed is None:
            self.member.log.info("setting up initial cluster version using v3 API", {"cluster-version": str(wanted)})
        else:
            self.member.log.info("updating cluster version using v3 API", {"from": str(agreed), "to": str(wanted)})
        request = membership.ClusterVersionSetRequest(ver=str(wanted))
        self.member.propose(
            "cluster_version_set", request.SerializeToString(), request, lambda result: self._agreed(result, done)
        )

    def _agreed(self, result: Result, done: Callable[[EtcdError | None], object]) -> None:
        if isinstance(result, ApplyResult):
            self._update_storage_version()
            done(None)
        else:
            done(result)

    def _update_storage_version(self) -> None:
        """Set this member's storage version to the cluster version.

        No data has to be converted, because all versions use the same storage format.
        """
        backend, version = self.member.backend, self.member.membership.version.encode()
        self._log_cluster_version()
        if version == UNDECIDED or (stored := backend.get(Bucket.META, STORAGE_VERSION)) == version:
            return
        log, version_text, job = self.member.log, version.decode(), self.member.membership.downgrade
        if stored:
            versions = {"cluster-version": version_text, "storage-version": stored.decode()}
            log.info("cluster version differs from storage version.", versions)
        backend.put(Bucket.META, STORAGE_VERSION, version)
        try:
            backend.commit()
        except DiskFailure as failure:
            self.member.background_work_failed(failure)
            return
        log.info("updated storage version", {"new-storage-version": version_text})
        if job.enabled and job.target == version_text:
            versions = {"target-version": version_text, "server-version": str(self.server_version)}
            log.info("The server is ready to downgrade", versions)

    def _log_cluster_version(self) -> None:
        """Log the cluster version if it has changed.  etcd's messages show only the major and the minor version."""
        log, known = self.member.log, self.member.membership
        if known.version == self._logged:
            return
        old, new = self._logged.rpartition(".")[0], known.version.rpartition(".")[0]
        self._logged = known.version
        own = {"cluster-id": f"{known.cluster_id:x}", "local-member-id": f"{self.member.id:x}"}
        if old:
            log.info("updated cluster version", {**own, "from": old, "to": new})
        else:
            log.info("set initial cluster version", {**own, "cluster-version": new})
        log.info("enabled capabilities for version", {"cluster-version": new})

    def _poll_downgrade(self) -> None:
        """Finish the downgrade if every member runs the target version."""
        self._cancels["downgrade"] = self.member.later(self._downgrade_check, self._poll_downgrade)
        if self.member.is_leader and self.member.membership.downgrade.enabled:
            self._query_all(self._end_downgrade)

    def _end_downgrade(self, versions: Sequence[ClusterVersion]) -> None:
        job = self.member.membership.downgrade
        if job.enabled and {str(release) for release in versions} == {job.target}:
            self._downgraded(job.target)
            request = membership.DowngradeInfoSetRequest()
            self.member.propose("downgrade_info_set", request.SerializeToString(), request, lambda result: None)

    def _poll(self) -> None:
        self._cancels["version"] = self.member.later(PERIOD, self._poll)
        if self.member.is_leader:
            self.update(lambda error: None)
        elif self.member.membership.version:
            self._update_storage_version()
