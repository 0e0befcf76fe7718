"""Keep the mirror (the new pyetcd server) in sync by watching one endpoint of the source cluster at a time.

If the watch fails, replication opens a new watch at the next endpoint. If the source has compacted revisions that the
mirror needs, or if their histories differ, the migration makes a new copy of the source's data.
"""

from __future__ import annotations

from pyetcd.errors import DiskFailure
from pyetcd.remote_cluster.errors import Diverged, SourceCompacted
from pyetcd.remote_cluster.recent_errors import ErrorTracker
from pyetcd.remote_cluster.supervised_thread import RETRY_INTERVAL_SECONDS, SupervisedThread

from ....background_task_names import MIRROR
from ....errors import MigrateError
from ....source.lag import LagTracker
from ....source.watch_session import ReplicationSession
from ....state.state_file import StateFile
from ..copy.full_resync import FullResync
from .auth_sync import AuthSync
from .lease_sync import LeaseSync


class SourceReplicator:
    """Keeps the pyetcd member in sync with the source cluster during a migration.

    Attributes:
        lag: How far the member is behind the source cluster. None until replication first starts.
        diverged: Whether the member and the source cluster have different revision histories. The migration normally
            compares the two histories to check that an endpoint belongs to the source cluster. That check is skipped
            while this attribute is true.
    """

    def __init__(
        self, leases: LeaseSync, users: AuthSync, state_file: StateFile, resync: FullResync, errors: ErrorTracker
    ) -> None:
        self.source = leases.source
        self.member = leases.member
        self.leases = leases
        self.users = users
        self.state_file = state_file
        self.resync = resync
        self.errors = errors
        self.lag: LagTracker | None = None
        self.diverged = False
        self._work: SupervisedThread | None = None
        self._session: ReplicationSession | None = None

    def start(self) -> None:
        """Start replicating from the source cluster, unless replication is already running."""
        if self._work is not None and not self._work.has_ended():
            if self._work.stopped.is_set():
                raise MigrateError(
                    "cannot start replication, because the previous replication thread is still stopping"
                )
            return
        self.lag = LagTracker(self.member.revision)
        self.errors.log.info("mirror follows", source=",".join(self.source.endpoints), revision=self.member.revision)
        self._work = SupervisedThread(MIRROR, self._replicate, self.errors, on_failure=self._handle_failure)
        self._work.start()

    def request_stop(self) -> None:
        """Ask the replication thread to stop, without waiting for it."""
        if self._work is not None:
            self._work.stop()
        if self._session is not None:
            self._session.stop()

    def stop(self) -> None:
        """Stop replicating from the source cluster, and wait for the replication thread to exit.

        No more changes arrive after this method returns.
        """
        self.request_stop()
        if self._work is not None and not self._work.has_ended(30):
            raise MigrateError("replication did not stop within 30 seconds")

    def _replicate(self) -> None:
        """Watch one endpoint of the source cluster, and apply the events to the replica until the watch ends."""
        assert self.lag is not None and self._work is not None
        self.leases.reload_cache()
        gapless = self.state_file.get("is_etcd", True)
        session = self._session = ReplicationSession(self.source, self.member, self.leases, self.lag, gapless)
        if not self._work.stopped.is_set():  # ``request_stop`` may have run before this session existed
            session.run(self._on_watch_healthy)

    def _on_watch_healthy(self) -> None:
        assert self.lag is not None and self._work is not None
        self._work.mark_recovered()
        if not self.lag.revisions:
            self.resync.reset_count()

    def _handle_failure(self, problem: Exception) -> float:
        if isinstance(problem, (SourceCompacted, Diverged)):
            self._start_resync(problem)
        elif self._session is not None and not isinstance(problem, DiskFailure):  # The member recovers by itself.
            self.source.next_endpoint(self._session.endpoint)
        return RETRY_INTERVAL_SECONDS

    def _start_resync(self, problem: SourceCompacted | Diverged) -> None:
        assert self._work is not None
        self.diverged = isinstance(problem, Diverged)
        self.source.identity.mark_unverified()
        self.source.identity.check_still_same()  # verify the source again before its data replaces the mirror's
        self._work.stop()
        self.resync.begin(problem)
