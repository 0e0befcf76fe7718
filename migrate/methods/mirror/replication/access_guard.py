"""Keep a mirror from granting rights that the source no longer grants.

The mirror authorizes clients with its copy of the source's users and roles. It suspends its service while that copy is
known to be unreliable. An unreachable source is no reason to do so, because a standby must survive the source's loss.
"""

from __future__ import annotations

import time
from contextlib import suppress

from pyetcd.remote_cluster.auth import is_access_denied, is_auth_enabled
from pyetcd.remote_cluster.recent_errors import ErrorTracker, describe_error
from pyetcd.remote_cluster.snapshot import DownloadBackoff

from ....errors import MigrateError
from ....state.operation_mutex import OperationLock
from ....state.state_file import StateFile
from ....state.states import State
from .auth_sync import AuthSync

SUSPENDED = "the mirror does not serve clients, because "
COPYING_USERS = "authentication was enabled on the source, and the users and roles are still being copied; try again"


class AccessGuard:
    """Replicates users and roles, and suspends the mirror if it cannot. A suspension lasts across restarts."""

    def __init__(
        self,
        users: AuthSync,
        state_file: StateFile,
        lock: OperationLock,
        errors: ErrorTracker,
        backoff: DownloadBackoff,
    ) -> None:
        self._users = users
        self._state_file = state_file
        self._lock = lock
        self._errors = errors
        self._backoff = backoff
        self._failure = "", 0.0  # why the last download failed, and when the next download may begin
        self._suspended: str = state_file.get("suspended", "")

    def is_login_only_a_fence(self) -> bool:
        """Return whether the source may require a login only because this migration has fenced it."""
        return "password" in self._state_file.get("fence", {})

    def confirm_permissions(self) -> None:
        """Return once the mirror has the source's current users and roles. Raises the errors of ``refresh``."""
        if self._follows_source() and not self._users.is_up_to_date():
            with self._lock.mutex:
                self.refresh()

    def _follows_source(self) -> bool:
        # The changes that '--fence auth' makes to the source's users must never reach the mirror.
        is_fenced = self._state_file.get("fence", {}).get("kind") == "auth"
        return self._state_file.state in (State.FOLLOWING, State.COPYING) and not is_fenced

    def refresh(self) -> None:
        """Copy the users and roles if they have changed. The caller must hold the operation mutex.

        Raises grpc.RpcError, MigrateError or OSError if the source cannot be read.
        """
        if not self._follows_source():
            return
        is_outdated = False
        try:
            local = self._users.member.auth()
            enabled, revision = self._source_status(local.enabled, local.revision)
            if (enabled, revision) != (local.enabled, local.revision):
                is_outdated = enabled
                if enabled and not local.enabled and not self._suspended:
                    self._set_suspended(SUSPENDED + COPYING_USERS)
                self._copy_users()
        except Exception as error:
            if is_outdated or is_access_denied(error):
                self._set_suspended(
                    f"{SUSPENDED}it cannot read the source's users and roles: {describe_error(error)}. Fix the cause, "
                    "or restart the migration with credentials that have the root role"
                )
            raise
        self._set_suspended("")

    def _source_status(self, enabled: bool, revision: int) -> tuple[bool, int]:
        """Return the source's authentication status. The arguments replace any part that is not reported."""
        source = self._users.source
        source.identity.check_still_same()
        if status := self._users.source_status(backs_off=not enabled):
            return status
        return bool(is_auth_enabled(source)) if self._state_file.get("is_etcd", True) else enabled, revision

    def _copy_users(self) -> None:
        problem, retry_at = self._failure
        if time.monotonic() < retry_at:
            raise MigrateError(problem)
        try:
            self._users.replace(self._users.read_source_auth())
        except Exception as error:
            self._failure = describe_error(error), time.monotonic() + self._backoff(error)
            raise
        self._backoff.reset()
        self._errors.log.info("mirror: replicated the changed users and roles")

    def _set_suspended(self, reason: str) -> None:
        if reason != self._suspended:
            self._suspended = reason
            self._users.member.set_suspended(reason)
            if reason:
                self._errors.record("suspended", reason)
            else:
                self._errors.log.info("mirror: serving clients again")
        if reason != self._state_file.get("suspended", ""):
            with suppress(OSError):  # The next refresh tries again.
                self._state_file.save(suspended=reason or None)
