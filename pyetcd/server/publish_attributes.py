"""Publishes a member's attributes (its name and client URLs) through Raft before the member serves clients.

If the member is the only member of its cluster, it also proposes the cluster version when that version is missing or
out of date. In a new single-node cluster, these two proposals get the log indexes 3 and 4, as in etcd.
"""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.api.rpc.errors import status
from pyetcd.errors import DiskFailure, EtcdError, NoLeader, Stopped
from pyetcd.go_compat.flag_values import format_duration
from pyetcd.member.member import Member
from pyetcd.member.proposal import Result
from pyetcd.member.version_monitor import VersionMonitor
from pyetcd.operations.config.config import Config
from pyetcd.operations.config.initial_cluster import format_id
from pyetcd.operations.logs import messages
from pyetcd.operations.logs.logger import Logger
from pyetcd.pb import membership_pb2 as membership

RETRY_SECONDS = 0.05


class Publisher:
    """Publishes this member's name and client URLs through Raft, and then calls a callback."""

    def __init__(self, member: Member, versions: VersionMonitor, config: Config, log: Logger) -> None:
        self.member = member
        self.versions = versions
        self.config = config
        self.log = log
        self.must_wait: Callable[[], bool] = bool
        self._done: Callable[[EtcdError | None], object] | None = None

    def start(self, done: Callable[[EtcdError | None], object]) -> None:
        """Propose the member's name and client URLs as soon as there is a leader.

        If this member is a single node and the cluster version is missing or out of date, also propose that version.

        The callback ``done`` receives None when the proposals have been applied. It receives an error if the disk fails
        or the server stops. After any other error, the proposal is retried.
        """
        self._done = done
        self._propose_attributes()

    def stop(self) -> None:
        """Stop announcing this member's name and client URLs to the cluster, if that work is still in progress."""
        self._end(Stopped())

    def _end(self, error: EtcdError | None) -> None:
        done, self._done = self._done, None
        if done is not None:
            done(error)

    def _propose_attributes(self) -> None:
        """Publish this member's name and client URLs through Raft.

        If this member is not in its own member list yet, retry later.
        """
        # A joining member may receive no log entries until the leader's snapshot arrives, so it must not propose before
        # then. If the snapshot already included the proposal, the member would never see the proposal as a log entry,
        # and would wait for it until the timeout.
        if self.member.id not in self.member.membership.members or self.must_wait():
            self._retry(NoLeader(), self._propose_attributes)
            return
        request = membership.ClusterMemberAttrSetRequest(
            member_ID=self.member.id,
            member_attributes=membership.Attributes(
                name=self.config.name, client_urls=[str(url) for url in self.config.advertise_client_urls]
            ),
        )
        self.member.propose("cluster_member_attr_set", request.SerializeToString(), request, self._have_attributes)

    def _have_attributes(self, result: Result) -> None:
        if isinstance(result, EtcdError):
            text = "failed to publish local member to cluster through raft"
            self.log.warn(text, self._log_fields(), error=status(result)[1])
            self._retry(result, self._propose_attributes)
            return
        self.log.info(messages.PUBLISHED, self._log_fields({"cluster-id": format_id(self.member.cluster_id)}))
        if self.member.engine.is_single_node:
            self.versions.update(self._have_version)
        else:  # the leader updates the cluster version
            self._end(None)

    def _log_fields(self, cluster: dict[str, str] | None = None) -> dict[str, str]:
        urls = " ".join(str(url) for url in self.config.advertise_client_urls)
        return {
            "local-member-id": format_id(self.member.id),
            "local-member-attributes": f"{{Name:{self.config.name} ClientURLs:[{urls}]}}",
            **(cluster or {}),
            "publish-timeout": format_duration(self.member.limits.request_timeout),
        }

    def _have_version(self, error: EtcdError | None) -> None:
        if error is not None:
            self.log.error("failed to update cluster version", error=error)
            self._retry(error, lambda: self.versions.update(self._have_version))
            return
        self._end(None)

    def _retry(self, error: EtcdError, attempt: Callable[[], object]) -> None:
        if isinstance(error, DiskFailure):
            self._end(error)
        elif self._done is not None:
            self.member.later(RETRY_SECONDS, attempt)
