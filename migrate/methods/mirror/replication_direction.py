"""Control the direction of replication during a migration.

Before the cutover, changes flow from the source cluster to the new member. Afterward, the direction is reversed.
"""

from __future__ import annotations

from pyetcd.remote_cluster.client import ClusterClient

from ...compare.hashes import same_history
from ...fencing.fence_removal import ActiveFence
from ...state.operation_mutex import OperationLock
from ...state.states import State
from ...switch.health import HealthMonitor
from .replication.access_guard import AccessGuard
from .replication.reverse_replication import ReverseReplicator
from .replication.source_replicator import SourceReplicator
from .replication.write_forwarding import WriteForwarder


class Replication:
    """Controls the direction of replication between the new pyetcd member and the source cluster.

    A cutover or a rollback reverses the direction.

    Attributes:
        fence: Unblocks writes to the source after a cutover attempt has blocked them.
        forwards: Whether the new member forwards client writes to the source before the cutover.
        reverse: Replicates the new member's writes back to the source. None before the cutover.
    """

    def __init__(
        self,
        replicator: SourceReplicator,
        fence: ActiveFence,
        lock: OperationLock,
        access: AccessGuard,
        *,
        forwards: bool,
    ) -> None:
        self.replicator = replicator
        self.fence = fence
        self.lock = lock
        self.forwards = forwards
        self.source = replicator.source
        self.member = replicator.member
        self.state_file = replicator.state_file
        self.errors = replicator.errors
        self.log = replicator.errors.log
        self.access = access
        self.forwarder = WriteForwarder(self.source, access.is_login_only_a_fence, access.confirm_permissions)
        self.health = HealthMonitor(self.source, self.member, fence.migration_lock)
        self.reverse: ReverseReplicator | None = None

    def fence_member(self) -> None:
        """Prevent the new member from applying client writes while it replicates the source cluster.

        If write forwarding is enabled, the member forwards client writes to the source cluster. Otherwise, the member
        rejects them.
        """
        self.member.set_write_policy("forward" if self.forwards else "refuse")

    def undo_cutover(self) -> None:
        """Abort the cutover and resume replication from the source cluster."""
        self.lock.run_final_step(self._undo_cutover)

    def _undo_cutover(self) -> None:
        self.fence.try_remove()
        self.fence_member()
        self.replicator.start()
        if self.state_file.state is not State.FOLLOWING:
            self.state_file.enter_state(State.FOLLOWING)

    def start_reverse(self) -> ReverseReplicator:
        """Start replicating to the old cluster, now that this member accepts writes."""
        self.reverse = ReverseReplicator(self.source, self.member, self.state_file, self.errors)
        self.fence.try_remove()
        self.reverse.start()
        return self.reverse

    def shares_history(self, cluster: ClusterClient) -> bool | None:
        """Return whether ``cluster`` has the same revision history as this member, or None if that is unknown."""
        state, member = self.state_file.state, self.member
        if state is State.REVERSING:
            return self.reverse.shares_history(cluster) if self.reverse is not None else None
        if self.replicator.diverged or state not in (State.FOLLOWING, State.CUTTING_OVER):
            return None
        return member.revision <= 1 or same_history(cluster, member, member.revision, compact=True)
