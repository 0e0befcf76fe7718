"""The checks and the steps of a cutover or rollback whose target is the local mirror."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from pyetcd.remote_cluster.recent_errors import EXPECTED_ERRORS, describe_error

from ..compare.verify import Verification
from ..plan import KINE_STEPS, cutover_steps
from ..preflight.context import Context
from ..preflight.detect_source_clients import observe_usage
from ..preflight.facts import ClusterFacts
from ..preflight.source_checks import KINE_WARNING
from ..preflight.table import find_blockers
from ..replication_direction import Replication
from ..reverse.handover import review_switch, settle
from ..state_file import StateFile
from ..states import State
from .coordinator import Inspection, Switch
from .cutover import Cutover
from .fence_removal import ActiveFence
from .fences import RESPONSE_TIMEOUT_SECONDS, Fence, HoldFence, make_fence
from .forced_cutover import STEPS, current_loss, force_cutover, state_condition
from .health import is_unavailable
from .kine_cutover import can_fence_kine, cut_over_from_kine
from .lost_source import source_condition
from .operation_mutex import OperationLock
from .options import CutoverOptions
from .preconditions import (
    Precondition,
    conditions_as_json,
    cutover_preconditions,
    require_all,
    rollback_preconditions,
)
from .rollback import Rollback


class MirrorTarget:
    """Implements ``Target`` for a mirror, and adds the forced cutover.

    ``replication`` controls the direction of replication. ``verification`` compares the new member's data with the
    source cluster. Both attributes are None until the new member serves clients.
    """

    def __init__(
        self,
        state_file: StateFile,
        fence: ActiveFence,
        lock: OperationLock,
        listen_urls: Sequence[str] = (),
    ) -> None:
        self._listen_urls = listen_urls
        self.replication: Replication | None = None
        self.verification: Verification | None = None
        self._state_file = state_file
        self._fence = fence
        self._lock = lock

    def steps(self, options: CutoverOptions) -> list[str]:
        self._make_fence(options)
        return list(KINE_STEPS) if self._fence.source.is_kine else cutover_steps(options.fence)

    def poll_health(self) -> None:
        if self.replication is not None:
            self.replication.health.poll()

    def conditions(self, switch: Switch, options: CutoverOptions) -> list[Precondition]:
        if switch == "rollback":
            return rollback_preconditions(self._state_file.state, self.replication, options.max_lag)
        return cutover_preconditions(self._state_file.state, self.replication, self.verification, options)

    def inspect(self, switch: Switch, options: CutoverOptions) -> Inspection:
        replication, state = self.replication, self._state_file.state
        if replication is None or replication.health.source_problems:
            return Inspection([], [])
        if switch == "cutover" and state is State.FOLLOWING:
            # The root user of an interrupted cutover is no obstacle, because the next cutover first removes that fence.
            fence = "none" if self._state_file.get("fence") else options.fence
            return Inspection(
                find_blockers(Context(step=switch, source=ClusterFacts(replication.source), fence=fence)), []
            )
        reverse = replication.reverse
        if switch == "rollback" and state is State.REVERSING and reverse is not None and not reverse.stall_reason:
            settle(reverse, self._lock.raise_if_shutting_down)
            review = review_switch(reverse.destination, may_compact=True)
            return Inspection(review.blockers(options.accept_renumbering), review.notices(options.accept_renumbering))
        return Inspection([], [])

    def find_clients(self, fence: str) -> dict[str, Any]:
        """Observe the source cluster for a few seconds to find out which clients still use it.

        ``fence`` is the ``--fence`` value, which selects how the cutover will block the writes of those clients.

        Return a dictionary with these fields:

        - ``warnings``: Messages for the user about those clients.
        - ``usage``: The clients' activity (see SourceUsage). This field is present only if the observation succeeded.
        """
        replication = self.replication
        if replication is None or self._state_file.state is not State.FOLLOWING:
            return {"warnings": []}
        if is_unavailable(replication.health.source_problems):  # An unmet precondition reports the outage.
            return {"warnings": []}
        if replication.source.is_kine:
            return {"warnings": [KINE_WARNING]}
        try:
            usage = observe_usage(replication.source, own_watches=1, own_renewals=replication.forwarder.count_streams)
            auth_enabled = replication.member.auth().enabled
        except EXPECTED_ERRORS as error:
            return {"warnings": [f"Cannot determine whether clients still use the source: {describe_error(error)}"]}
        warnings = usage.cutover_warnings(fence, auth_enabled=auth_enabled, forwards=replication.forwards)
        return {"warnings": warnings, "usage": usage.as_dict()}

    def switch(self, switch: Switch, options: CutoverOptions) -> dict[str, Any]:
        assert self.replication is not None  # otherwise a precondition would have failed
        if switch == "rollback":
            assert self.replication.reverse is not None
            return Rollback(self.replication, self.replication.reverse, options).run()
        fence = self._make_fence(options)
        if fence is None or self._fence.source.is_kine:
            hold = HoldFence(self.replication.member) if self.replication.forwards else None
            return cut_over_from_kine(self.replication, options, fence, hold)
        return Cutover(self.replication, options, fence).run()

    def _make_fence(self, options: CutoverOptions) -> Fence | None:
        """Return the object that blocks writes to the source cluster, as selected by ``--fence``.

        Return None if the source runs kine (an etcd API layer on an SQL database) and kine does not support the
        ``--fence`` value. The cutover then only checks that clients have stopped writing.

        Raises MigrateError if the ``--fence`` value requires an option that is missing.
        """
        replication = self.replication
        forwarder = replication.member if replication is not None and replication.forwards else None
        if self._fence.source.is_kine and not can_fence_kine(options, forwards=forwarder is not None):
            return None
        wanted = options.fence, options.command, options.undo
        return make_fence(self._fence.source, self._state_file, *wanted, forwarder, self._lock.shutdown)

    def end_replication(self) -> None:
        if self.replication is not None:
            self.replication.member.allow_member_add()
            if self.replication.reverse is not None:
                self.replication.reverse.stop()
            self.replication.member.delete(self._fence.migration_lock.key)  # The old cluster keeps its own copy.
        self._fence.primary_lease.revoke(RESPONSE_TIMEOUT_SECONDS)

    def plan_forced_cutover(self, options: CutoverOptions) -> dict[str, Any]:
        """Return the plan for a forced cutover, without performing the cutover.

        The plan lists the steps, the preconditions, and a message for each unmet precondition. If all preconditions
        are met, the plan also says which writes may not have been replicated to the new pyetcd server.
        """
        plan = {"steps": list(STEPS), **conditions_as_json(self._forced_conditions(options)), "warnings": []}
        return (
            plan
            if plan["obstacles"] or self.replication is None
            else {**plan, **current_loss(self.replication, options.bump_revision)}
        )

    def _forced_conditions(self, options: CutoverOptions) -> list[Precondition]:
        ready = state_condition(self._state_file.state, has_copy=self.replication is not None)
        if not ready.met:
            return [ready]
        source, is_assumed = self._fence.source, options.assume_source_lost
        return [ready, source_condition(self._state_file, source, self._listen_urls, is_assumed=is_assumed)]

    def forced_cutover(self, options: CutoverOptions) -> dict[str, Any]:
        """Let the pyetcd member accept client writes after the source cluster has been lost.

        Return a report that says which of the source cluster's writes the member may lack.

        Raises MigrateError in these cases:

        - The source cluster is still available.
        - The member has no complete copy of the data, or has already taken over from the source cluster.
        - The previous cutover or rollback has not finished, or the process is shutting down.
        - Replication from the source cluster does not stop in time.
        """
        require_all(self._forced_conditions(options))
        assert self.replication is not None  # otherwise a precondition would have failed
        return force_cutover(self.replication, options.bump_revision)
