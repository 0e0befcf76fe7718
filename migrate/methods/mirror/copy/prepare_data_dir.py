"""Build the data directory of the mirror (the new pyetcd member) before the mirror starts.

The data comes from the source cluster that is recorded in the migration's state file.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import Any

import grpc
from pyetcd.remote_cluster.cluster_identity import ClusterIdentity
from pyetcd.remote_cluster.endpoint_selection import connect
from pyetcd.remote_cluster.errors import UnverifiedCluster, WrongCluster
from pyetcd.remote_cluster.progress_meter import Progress
from pyetcd.remote_cluster.recent_errors import ErrorTracker, describe_error
from pyetcd.remote_cluster.snapshot import MAX_DOWNLOADS, DownloadInterrupted

from ....background_task_names import SAVE_STATE
from ....errors import MigrateError
from ....mirror_interface import DataDirBuilder
from ....source.membership import save_membership
from ....state.changed_clusters import starts_despite_change
from ....state.options import MigrationOptions
from ....state.state_file import StateFile
from ....state.states import PRIMARY_STATES, State, StateRecord
from ..startup_checks import StartupChecks
from .initial_copy import copy_to_staging, discard_copy, install_copy, retry_while_unreachable

CONNECT_SECONDS = 5.0  # how long the source may be unreachable before the log gives the likely cause


class DataDirPreparer:
    """Builds the new member's data directory from the source cluster's data.

    The attribute ``progress`` tracks how much data has been copied.
    """

    def __init__(
        self,
        options: MigrationOptions,
        state_file: StateFile,
        builder: DataDirBuilder,
        identity: ClusterIdentity,
        errors: ErrorTracker,
    ) -> None:
        self.options = options
        self.state_file = state_file
        self.builder = builder
        self.identity = identity
        self.source = identity.client
        self.source.is_kine = bool(state_file.get("is_kine"))
        self.errors = errors
        self.progress = Progress(options.max_rate)
        self.checks = StartupChecks(self.source, options, state_file, errors.log)
        self._failed_downloads = 0
        self.recognized_endpoints: list[str] = []  # These responded at startup, and passed the check.

    def run(self) -> None:
        """Build the data directory, or finish an interrupted build.

        Raises:
            WrongCluster: If an endpoint belongs to a cluster other than the source, and the member is not the primary.
            MigrateError: If the migration is already complete, the directory has the data of a regular member, or the
                initial copy fails.
        """
        if self.state_file.state is State.DONE:
            self.state_file.save()  # finish an interrupted update of the state file
        self.state_file.require_unfinished()
        if self.state_file.get("cluster") is not None or self.state_file.get("moved_in"):
            self._verify_source()
        self.checks.check_saved_tls()
        state = self.state_file.state
        install_copy(self.state_file)
        has_copy = self.state_file.get("moved_in") and self._has_member()
        if state not in PRIMARY_STATES and not has_copy:
            if state is State.CUTTING_OVER:
                self.state_file.enter_state(State.FOLLOWING)  # the fence is removed once replication resumes
            self._copy_once()
            install_copy(self.state_file)
        if self.state_file.state in (State.COPYING, State.FAILED):
            self.state_file.enter_state(State.FOLLOWING, moved_in=True, failure=None)

    def _has_member(self) -> bool:
        return self.builder.has_member(self.options.data_dir)

    # -- copying -----------------------------------------------------------------------------------------------------

    def _copy_once(self) -> None:
        try:
            self.copy()
        except WrongCluster:  # nothing was copied
            raise
        except Exception as error:  # after any other error, a user must check before it is retried
            if self.state_file.state is not State.COPYING:
                raise
            self.errors.attempt(SAVE_STATE, partial(self.state_file.enter_state, State.FAILED, failure=str(error)))
            raise MigrateError(f"the initial copy failed: {describe_error(error)}") from error

    def copy(self) -> None:
        """Copy the source cluster's data into a staging directory, which later replaces the member's data.

        If the source cluster is unreachable, the method retries.
        """
        if self.state_file.state is State.PLANNED and self._has_member():
            raise MigrateError(
                f"{self.options.data_dir} already contains the data of a regular member, so a migration cannot use "
                "this directory; choose an empty directory"
            )
        self.state_file.enter_state(State.COPYING, moved_in=None, source=list(self.options.endpoints))
        if self.options.first_contact_seconds is not None and not self.source.has_responded:
            self._connect(self.options.first_contact_seconds)
        retry_while_unreachable(
            self._copy_from_the_source,
            self.options.copy_retry_timeout,
            lambda problem: self.errors.record("waiting for the source", problem),
        )

    def _connect(self, seconds: float) -> None:
        """Connect to the member of the source cluster from which to copy the data."""
        self.progress.begin_phase("waiting for the source")
        # A source member without a quorum may lack recent writes, so its data must never replace an existing mirror.
        connect(self.source, seconds, without_quorum=self.options.copy != "range" and not self._has_member())

    def _copy_from_the_source(self) -> None:
        self._connect(CONNECT_SECONDS)
        if not self.source.has_quorum:
            text = (
                "mirror: the source has no quorum; copying the data of a surviving member, which may lack the latest "
                "writes"
            )
            self.errors.log.warn(text, member=self.source.endpoint)
        if not self._has_member():
            self.checks.enforce()
        self.identity.adopt_or_verify()
        facts = None if self._has_member() else self.checks.adopt_settings()
        with suppress(grpc.RpcError):  # The copy reports a source that rejects requests.
            self.checks.run_once(facts)
        if not self.options.once:
            save_membership(self.source, self.state_file, self.options.endpoints)
        try:
            copy_to_staging(self.state_file, self.source, self.builder, self.progress, self.options.copy)
        except DownloadInterrupted as error:
            self._failed_downloads += 1
            if self._failed_downloads < MAX_DOWNLOADS:
                raise
            raise MigrateError(
                f"the snapshot download was interrupted {self._failed_downloads} times ({error}). Check the network "
                "and the timeouts of any proxy, and run the command again"
            ) from None

    # -- cluster identity --------------------------------------------------------------------------------------------

    def _verify_source(self) -> None:
        """Check that the endpoints still belong to the source cluster named in the state file.

        A failed check raises WrongCluster, unless the member is the primary. In two cases, the migration instead starts
        over with whichever cluster now responds:

        - ``--overwrite`` is set.
        - The cluster cannot be identified, and the initial copy has not finished yet.
        """
        first_copy = not self._has_member()
        try:
            self.identity.check_endpoints(strict=self.options.overwrite or first_copy)
        except WrongCluster as problem:
            if self.options.overwrite or (first_copy and isinstance(problem, UnverifiedCluster)):
                self.switch_source(problem)
            elif starts_despite_change(self.state_file):
                self.errors.record("checking the source", problem)
            else:
                raise
        else:
            self.recognized_endpoints = list(filter(self.identity.is_verified, self.source.endpoints))

    def switch_source(self, problem: WrongCluster) -> None:
        """Switch the migration to a new source cluster.

        The new source is whichever cluster currently responds at the configured endpoints.
        """
        self.errors.log.warn(
            "mirror: cannot confirm that the --from URLs still belong to the original source cluster. The "
            "migration starts over and copies the cluster that now responds",
            problem=str(problem),
        )
        self.identity.reset()
        self.source.log_in_as(self.options.access.user, self.options.access.password)
        # Writes to the previous source may still be blocked. "left_fence" keeps the information that the user needs to
        # unblock them manually.
        replaced: dict[str, Any] = dict(
            StateRecord(
                fence=None,
                left_fence=self.state_file.get("fence"),
                claim=None,
                closed=None,
                membership=None,
                source_tls=None,
            )
        )
        if self.state_file.state is State.REVERSING:
            self.identity.adopt_or_verify()
            self.state_file.save(
                lockstep=False, unmended=True, destination={"written": self.identity.revision}, **replaced
            )
            return
        if self.state_file.state is State.CUTTING_OVER:
            self.state_file.enter_state(State.FOLLOWING)
        self.state_file.enter_state(State.COPYING, moved_in=None, next_ready=None, **replaced)
        discard_copy(self.state_file)
