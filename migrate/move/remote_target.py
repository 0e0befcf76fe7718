"""The checks of a cutover or rollback whose target is a remote cluster."""

from __future__ import annotations

from typing import Any

from pyetcd.remote_cluster.errors import WrongCluster
from pyetcd.remote_cluster.recent_errors import EXPECTED_ERRORS, describe_error

from ..cutover import preconditions
from ..cutover.coordinator import Inspection, Switch
from ..cutover.health import Outage, is_unavailable
from ..cutover.operation_mutex import SHUTDOWN_TIMEOUT_SECONDS
from ..cutover.options import CutoverOptions
from ..cutover.preconditions import Precondition
from ..preflight.detect_source_clients import fence_effect, observe_usage
from ..preflight.facts import ClusterFacts
from ..preflight.results import BLOCKER, WARNING
from ..preflight.table import run_checks
from ..reverse.handover import describe_foreign_keys, review_switch, settle
from ..states import State
from .link import Link
from .plan import cutover_steps, move_context
from .security import SecurityComparison
from .switch import PrimarySwitch, may_compact, primary_fence
from .verification import TargetVerification, has_equal_data

REQUIRED_STATES = {"cutover": State.FOLLOWING, "rollback": State.REVERSING}
IF_LOST = (
    " (if the target is permanently lost, reopen the old cluster with 'pyetcd migrate stop --complete --unfence', and "
    "restart the clients there. The latest writes may be missing)"
)


def describe_auth_differences(differences: list[str]) -> str:
    return f"the clusters differ in authentication ({'; '.join(differences)})"


class RemoteTarget:
    """Implements ``Target`` for a move."""

    def __init__(self, link: Link, verification: TargetVerification, security: SecurityComparison) -> None:
        self._link = link
        self._verification = verification
        self._security = security

    def steps(self, options: CutoverOptions) -> list[str]:
        fence = options.fence if primary_fence(self._link, options) else "none"
        return cutover_steps(fence, is_kine=self._link.source.client.is_kine)

    def poll_health(self) -> None:
        self._link.source.poll_health()
        self._link.target.poll_health()

    def conditions(self, switch: Switch, options: CutoverOptions) -> list[Precondition]:
        link, state = self._link, self._link.state_file.state
        if state is not REQUIRED_STATES[switch] or link.engine is None:
            required = REQUIRED_STATES[switch].value
            return [Precondition(False, f"a {switch} needs the state '{required}', but the state is '{state.value}'")]
        lag, standby = link.origin.lag, link.engine.destination.rules.label
        limits = options.max_lag, options.max_lag_seconds
        found = preconditions.health_conditions(standby, link.standby.problems)
        if switch == "cutover":
            last = self._verification.last()
            found += preconditions.health_conditions("the source", link.source.problems)
            found += preconditions.verification_conditions({**last, "passed": has_equal_data(last)}, options)
            found.append(preconditions.lag_condition(standby, lag.revisions, lag.seconds, *limits))
        else:  # A full target is a reason to roll back, so its alarms are no obstacle.
            outages: list[str] = [each for each in link.target.problems if isinstance(each, Outage)]
            found += preconditions.health_conditions("the target", outages, IF_LOST) if outages else ()
            found.append(preconditions.rollback_lag_condition(lag.revisions, options.max_lag))
        return found + preconditions.stall_conditions(link.errors)

    def inspect(self, switch: Switch, options: CutoverOptions) -> Inspection:
        link, engine = self._link, self._link.engine
        if link.state_file.state is not REQUIRED_STATES[switch] or engine is None or link.errors.stalls():
            return Inspection([], [])
        facts = ClusterFacts(link.source.client), ClusterFacts(link.target.client)
        fence = options.fence if primary_fence(link, options) or link.source.client.is_kine else "none"
        findings = run_checks(move_context(switch, link.options, *facts, fence, options.allow_shared_fence))
        blockers, warnings = ([each.text for each in findings if each.level == level] for level in (BLOCKER, WARNING))
        settle(engine, link.lock.raise_if_shutting_down)
        try:
            link.check_standby_endpoints()
        except WrongCluster as error:
            blockers.append(str(error))
        review = review_switch(engine.destination, may_compact=may_compact(link, options))
        blockers += review.blockers(options.accept_renumbering)
        warnings += review.notices(options.accept_renumbering)
        if switch == "cutover":
            blockers += describe_foreign_keys(engine.destination)
        # A rollback must not wait for a snapshot, and must not be refused, because it may end an emergency.
        auth = self._security.compare(with_passwords=switch == "cutover")
        if auth["differences"]:
            text = describe_auth_differences(auth["differences"])
            if switch == "rollback" or options.accept_auth_differences:
                warnings.append(text)
            else:
                blockers.append(
                    f"{text}. Make the same changes in the other cluster, or pass --accept-auth-differences"
                )
        if switch == "rollback" and auth["users"]:
            warnings.append("Passwords that have changed since the cutover are unchanged in the old cluster")
        return Inspection(blockers, [text[0].upper() + text[1:] for text in warnings])

    def find_clients(self, fence: str) -> dict[str, Any]:
        source = self._link.source
        if self._link.state_file.state is not State.FOLLOWING or source.problems or source.client.is_kine:
            return {"warnings": []}
        try:
            usage = observe_usage(source.client, own_watches=1)
            effect = fence_effect(fence, bool(ClusterFacts(source.client).auth_enabled))
        except EXPECTED_ERRORS as error:
            return {"warnings": [f"Cannot determine whether clients still use the source: {describe_error(error)}"]}
        advice = "Stop them before the cutover" if fence == "none" else "Point them at the target after the cutover"
        warnings = [f"Clients use the source. {advice}", effect] if usage.has_clients else []
        return {"warnings": warnings, "usage": usage.as_dict()}

    def switch(self, switch: Switch, options: CutoverOptions) -> dict[str, Any]:
        assert self._link.engine is not None  # Otherwise, a precondition would have failed.
        return PrimarySwitch(self._link, self._link.engine, switch, options).run()

    def end_replication(self) -> None:
        link = self._link
        link.target.poll_health()
        is_lost = is_unavailable(link.target.problems)  # That must not keep the old cluster fenced.
        if is_lost:
            link.target.client.retry_timeout = SHUTDOWN_TIMEOUT_SECONDS
        if link.engine is not None:
            link.engine.stop()
        if not is_lost:
            link.target.fence.remove()
            link.source.fence.migration_lock.delete_from(link.target.client)
