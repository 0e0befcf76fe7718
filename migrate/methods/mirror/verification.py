"""Verify the local member against the source cluster."""

from __future__ import annotations

import time
from typing import Any

from pyetcd.remote_cluster.auth import NO_USERS
from pyetcd.remote_cluster.recent_errors import ErrorTracker

from ...compare.diff import Diff, run_diff
from ...compare.hashes import compare_hashes
from ...compare.named_items import Items, lasting_differences
from ...compare.users import is_same_auth
from ...compare.verify import Part, VerificationRunner
from ...state.state_file import StateFile
from .replication.auth_sync import AuthSync
from .replication.lease_sync import LeaseSync

CATCH_UP_SECONDS = 10.0


class Verification(VerificationRunner):
    """Verifies that the pyetcd member has the same data as the source cluster."""

    def __init__(self, state_file: StateFile, leases: LeaseSync, users: AuthSync, errors: ErrorTracker) -> None:
        super().__init__(state_file, leases.source, errors)
        self._has_snapshots = state_file.get("is_etcd", True)
        self.member = leases.member
        self.leases = leases
        self.users = users

    def _compare_parts(self, diff: Diff) -> tuple[Part, Part, Part]:
        hashes = compare_hashes(self.source, self.member, self.member.revision)
        run_diff(diff, self.source, self.member, self._on_page)
        leases = lasting_differences(self._read_lease_ids)
        users = self._compare_auth()
        return hashes, leases, users

    def _read_lease_ids(self) -> tuple[Items, Items]:
        if self.source.has_quorum:  # only a leader knows the remaining TTLs
            alive = self.leases.refresh()
            if not self.source.is_kine and self.member.leases().keys() - alive.keys():
                self._wait_for_deletions()
        return dict.fromkeys(self.leases.source_ids()), dict.fromkeys(self.member.leases())

    def _wait_for_deletions(self) -> None:
        """The mirror keeps an ended lease until the deletion of its keys has arrived."""
        revision, deadline = self.source.revision(), time.monotonic() + CATCH_UP_SECONDS
        while self.member.revision < revision and time.monotonic() < deadline:
            time.sleep(0.05)

    def _compare_auth(self) -> dict[str, Any]:
        """Compare the source cluster's users and roles with their copies on the pyetcd member.

        The method reads the source cluster's users and roles from a new snapshot instead of through etcd's Auth API,
        for two reasons. Only a snapshot has the password hashes. In addition, every request to the Auth API would add
        an entry to the source cluster's Raft log.
        """
        remote = self.users.source_status() if self.source.has_quorum else None
        if remote is None and not self._has_snapshots:
            return {"equal": True, "reason": "the source does not report its authentication status"}
        mirrored = self.member.auth()
        local = (mirrored.enabled, mirrored.revision)
        equal = remote == local == NO_USERS and not (mirrored.users or mirrored.roles)
        if not equal:
            try:
                fresh = self.users.read_source_auth()
            except OSError as error:
                if remote != local:
                    raise
                reason = (
                    "users and roles were not compared, because a snapshot of the source could not be saved "
                    f"({error}). They are assumed to match, because the source and the mirror have the same auth "
                    "revision"
                )
                return _users_result(True, local, local, len(mirrored.users)) | {"reason": reason}
            remote = (fresh.enabled, fresh.revision)
            if remote != local:  # the users have changed since they were last replicated
                self.users.replace(fresh)
                mirrored, local = self.member.auth(), remote
            equal = is_same_auth(fresh, mirrored)
        return _users_result(equal, remote or local, local, len(mirrored.users))


def _users_result(equal: bool, source: tuple[bool, int], mirror: tuple[bool, int], users: int) -> dict[str, Any]:
    return {"equal": equal, "source": list(source), "mirror": list(mirror), "users": users}
