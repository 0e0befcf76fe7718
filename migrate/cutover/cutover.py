"""The cutover, which moves client writes from the source cluster to the new pyetcd member.

The cutover has these steps:

1. Block writes to the source cluster.
2. Wait for the new member to catch up, and compare its data with the source cluster's data.
3. Commit the cutover by writing the state ``reversing`` to the state file.
4. Let the new member accept writes, and replicate those writes back to the source cluster.

If an error or a timeout occurs before step 3, the cutover is undone. If the process crashes before step 3, the cutover
is undone when the process restarts.
"""

from __future__ import annotations

import time
from functools import partial
from typing import Any

import grpc
from pyetcd.errors import EtcdError
from pyetcd.remote_cluster.client import RETRY_SECONDS, error_message
from pyetcd.remote_cluster.recent_errors import describe_error

from ..background_task_names import MIRROR, UNFENCE
from ..compare.hashes import compare_hashes
from ..errors import MigrateError
from ..replication.compaction_sync import sync_compaction
from ..replication_direction import Replication
from ..reverse.leases import renew_leases
from ..states import State
from .fences import Fence, HoldFence
from .options import CutoverOptions

POLL_SECONDS = 0.005
HASH_SECONDS = 0.25
"""If hashing takes longer than this, the hashes are compared before and after the write pause instead of during it."""
EXPIRED_TTL_SECONDS = 1.0  # the remaining TTL that lease_sync.py reports for a lease with no time left
EXPIRY_WAIT_SECONDS = 5.0  # longer than a lease in its last second takes to be revoked
RENEW_BELOW_SECONDS = 30.0
"""Leases that expire sooner than this are renewed at the source, so that they last until reverse replication starts."""


def timeout_error(problem: str, stall_reason: str, advice: str) -> MigrateError:
    """Return the error to raise when a wait for replication has timed out.

    Args:
        problem: The beginning of the error message, which says what timed out.
        stall_reason: The reason why replication is stalled, or "" if replication is running.
        advice: What the user should do next. The message includes this text only if ``stall_reason`` is empty.
    """
    if stall_reason:
        return MigrateError(f"{problem}, because replication is stalled: {stall_reason}. Fix that problem, and retry")
    return MigrateError(f"{problem}; {advice}")


def pause_exceeded(max_pause: float, stall_reason: str) -> MigrateError:
    """Return the error to raise when client writes have been blocked for more than ``max_pause`` seconds.

    ``stall_reason`` says why replication is stalled, or is "" if replication is running.
    """
    exceeded = f"the write pause exceeded --max-pause ({max_pause:g} s)"
    return timeout_error(exceeded, stall_reason, "retry under less load, or raise --max-pause")


def describe_different_hashes(revision: int) -> str:
    """Return the warning to show if the old and new clusters have different hashes after the cutover."""
    # The message suggests etcdctl, because ``pyetcd migrate verify`` is not available after the cutover.
    return (
        f"the old cluster and the new member have different hashes at revision {revision}, so their data may differ. "
        "Keep the old cluster, and do not complete the migration yet. To find the differences, compare the output of "
        f"'etcdctl get \"\" --prefix --rev {revision}' for both clusters"
    )


class Cutover:
    """One attempt to switch writes from the source cluster to the pyetcd server that replicates that cluster.

    ``fence`` blocks writes to the source cluster during the attempt.
    """

    def __init__(self, replication: Replication, options: CutoverOptions, fence: Fence) -> None:
        self.replication = replication
        self.options = options
        self.fence = fence
        self.source = replication.source
        self.member = replication.member
        self.leases = replication.replicator.leases
        self.users = replication.replicator.users
        self.state_file = replication.state_file
        self.log = replication.log

    def run(self) -> dict[str, Any]:
        """Run the cutover, and return a report for the user.

        If a step fails, the method undoes the cutover and raises MigrateError.
        """
        self._remove_previous_fence()
        self.users.refresh()
        self._began = 0.0
        active_fence = self.replication.fence
        try:
            self.state_file.enter_state(
                State.CUTTING_OVER, claim=active_fence.migration_lock.new_value(), **active_fence.recovery_record()
            )
            active_fence.migration_lock.acquire()
            self.early_hashes = self._hash_early()
            self._check_users()
            self._wait_for_expiring_leases()
            self.fence.prepare()
            self._began = time.monotonic()
            self._set_timeout(self.options.max_pause / 4)  # one lost response must not use up the entire pause
            if self.replication.forwards:  # forwarded writes use the migration's credentials, so they can pass a fence
                HoldFence(self.member).block_writes()
            self.fence.block_writes()
            report, remaining = self._catch_up_and_commit()
        except Exception as error:  # undo after any error, because clients are waiting
            self._set_timeout(RETRY_SECONDS)
            spent = f" after {self._pause_ms()} ms" if self._began else ""
            self.replication.undo_cutover()
            raise MigrateError(f"the cutover failed and was undone{spent}: {describe_error(error)}") from error
        finally:
            self._set_timeout(RETRY_SECONDS)
        finish = self.replication.lock.run_final_step
        finish(partial(self.member.accept_writes, remaining))
        report["pause_ms"] = self._pause_ms()
        self.log.info("mirror: cutover finished; this member now accepts writes", **report)
        finish(self.replication.start_reverse)
        return {**self._finish_report(report), "old_cluster": self.replication.fence.describe_access()}

    def _set_timeout(self, seconds: float) -> None:
        """Use ``seconds`` as the timeout for requests to the source cluster.

        The timeout may be shortened if this process is shutting down.
        """
        self.source.retry_timeout = seconds
        self.replication.lock.shorten_timeout(self.source)

    def _remove_previous_fence(self) -> None:
        """Unblock writes to the source cluster if a previous cutover attempt left them blocked.

        Raises MigrateError if the cleanup after that attempt fails.
        """
        self.replication.fence.try_remove()
        # The state file has room to record only one way of unblocking writes. A new attempt would overwrite the record
        # that is needed to undo the previous attempt.
        if self.state_file.get("fence") is not None or self.state_file.get("claim") is not None:
            why = self.replication.errors.stall_reason(UNFENCE)
            raise MigrateError(
                f"cannot cut over yet, because the cleanup after the previous cutover attempt failed: {why}. Writes "
                "to the source may still be blocked, and the migration lock may still be held. Fix the cause of this "
                "error, and run the cutover again"
            )

    def _hash_early(self) -> dict[str, Any]:
        """Compare the hashes of both clusters before writes are blocked, and measure how long the comparison takes.

        Return the result of ``compare_hashes``, with the duration in an additional ``seconds`` field.

        Raises MigrateError if the hashes differ.
        """
        began = time.monotonic()
        hashes = compare_hashes(self.source, self.member, self.member.revision)
        if hashes["equal"] is False:
            raise MigrateError(
                f"the source and the mirror have different hashes at revision {hashes['revision']}; run 'pyetcd "
                "migrate verify' to find the differences"
            )
        return {**hashes, "seconds": round(time.monotonic() - began, 3)}

    def _catch_up_and_commit(self) -> tuple[dict[str, Any], dict[int, float]]:
        """Wait until the local member matches the source cluster, and then record the cutover as final.

        Return ``(report, ttls)``. ``report`` includes the last revision and the result of comparing the two clusters'
        hashes. ``ttls`` maps the ID of each lease in the source cluster to the remaining TTL in seconds.
        """
        self._catch_up()
        remaining = self._sync_and_renew_leases()
        last, hashes = self._final_comparison()
        self.replication.replicator.stop()
        if (now := self.source.revision()) != last or self.member.revision != last:
            raise MigrateError(
                f"the source advanced from revision {last} to {now} while writes should have been blocked. Stop the "
                "clients that write to the source, or choose a --fence value that blocks their writes"
            )
        self.replication.fence.migration_lock.check_held(self.member)
        self._check_deadline()
        spent = time.monotonic() - self._began
        report = {"revision": last, "hash": hashes, "leases": len(remaining), "fence": self.options.fence}
        self.state_file.commit_state(
            State.REVERSING,
            cutover={**report, "at": time.time()},
            reverse_at=last,
            lockstep=True,
            unmended=None,
            destination={"written": last, "leases": sorted(remaining, key=remaining.__getitem__)},
            closed=None,
            suspended=None,
        )
        return report, {each: max(seconds - spent, 1.0) for each, seconds in remaining.items()}

    def _final_comparison(self) -> tuple[int, dict[str, Any]]:
        """Compare the data hashes of the source cluster and the pyetcd member, and return ``(revision, result)``.

        The comparison uses the source cluster's latest revision. If a new revision appears in the meantime, for example
        because a lease expires, the comparison is repeated.
        """
        while True:
            last = self._catch_up()
            sync_compaction(self.source, self.member)
            hashes = self._compare_hashes(last)
            if self.source.revision() == last:
                return last, hashes
            self._check_deadline()

    def _wait_for_expiring_leases(self) -> None:
        """Wait until every lease in the source cluster has more than one second left or has expired.

        The method waits for at most EXPIRY_WAIT_SECONDS.
        """
        # A lease with so little time left may already have expired, so the cutover does not renew it. Let the source
        # revoke the lease now. A revocation during the cutover would delete keys while writes should be blocked.
        deadline = time.monotonic() + EXPIRY_WAIT_SECONDS
        while (
            any(seconds <= EXPIRED_TTL_SECONDS for seconds in self._sync_and_renew_leases().values())
            and time.monotonic() < deadline
        ):
            self.replication.lock.raise_if_shutting_down()
            time.sleep(0.1)

    def _sync_and_renew_leases(self) -> dict[int, float]:
        """Read the remaining TTL of each lease from the source cluster, and renew the leases that expire soon.

        Return the TTLs from before the renewal, by lease ID.
        """
        remaining = self.leases.refresh()
        soon = [each for each, seconds in remaining.items() if EXPIRED_TTL_SECONDS < seconds < RENEW_BELOW_SECONDS]
        try:
            renew_leases(self.source, soon, timeout=1.0)
        except grpc.RpcError as error:  # a lease has just expired, and some fences block its revocation
            self.log.warn(
                "mirror: failed to renew some leases at the source; the cutover continues, and no action is needed",
                problem=error_message(error),
            )
        return remaining

    def _compare_hashes(self, last: int) -> dict[str, Any]:
        """Compare the hashes of both clusters at revision ``last`` while writes are paused, and return the result.

        ``_hash_early`` has already compared the hashes once, before the pause. If that took more than HASH_SECONDS,
        this method keeps the pause short by returning the earlier result instead of comparing again.

        Raises MigrateError if the hashes differ.
        """
        if self.early_hashes["seconds"] > HASH_SECONDS:
            # Reusing the earlier result is safe. Since that comparison, the mirror has checked that each replicated
            # transaction produced the same revision and the same result as at the source.
            return {**self.early_hashes, "taken": "before the fence"}
        hashes = compare_hashes(self.source, self.member, last)
        if hashes["equal"] is False:
            raise MigrateError(
                f"the hashes at revision {last} differ: {hashes['source']} on the source, {hashes['mirror']} on the "
                "mirror; run 'pyetcd migrate verify' to find the differences"
            )
        return {**hashes, "taken": "inside the pause"}

    def _finish_report(self, report: dict[str, Any]) -> dict[str, Any]:
        """Save the cutover report in the state file, and return the report.

        The cutover may have compared the hashes of the two clusters only before it blocked writes. In that case, this
        method first compares the hashes again at the cutover revision, and adds the result to the report.
        """
        if report["hash"]["taken"] == "before the fence":
            try:
                # Both clusters still have the cutover revision in their history.
                after = compare_hashes(self.source, self.member, report["revision"])
                report = {**report, "hash_after": after}
                if after["equal"] is False:
                    warning = describe_different_hashes(report["revision"])
                    self.log.error(f"mirror: {warning}")
                    report["warnings"] = [warning]
            except (MigrateError, EtcdError, grpc.RpcError, TimeoutError) as error:
                self.log.warn(
                    "mirror: the cutover succeeded, but the hashes could not be compared afterward. This comparison "
                    "is only an additional check, so you do not need to repeat the cutover",
                    problem=str(error),
                )
        self.replication.save_best_effort(cutover={**report, "at": time.time()})
        return report

    def _check_users(self) -> None:
        """Raise MigrateError unless the new member has the same users and roles as the source cluster.

        This check must run before writes are blocked, because ``--fence auth`` blocks writes by changing the source
        cluster's users and roles.
        """
        if not self.users.is_up_to_date():
            raise MigrateError(
                "the users or roles of the source changed after they were last copied to the mirror; retry the cutover"
            )

    def _catch_up(self) -> int:
        """Wait until the new member has reached the source cluster's latest revision, and return that revision."""
        last = self.source.revision()
        while True:
            while self.member.revision < last:
                self._check_deadline()
                time.sleep(POLL_SECONDS)
            # Expiring leases can add revisions at the source while the mirror catches up.
            again = self.source.revision()
            if again == last:
                return last
            last = again

    def _check_deadline(self) -> None:
        self.replication.lock.raise_if_shutting_down()
        if time.monotonic() - self._began > self.options.max_pause:
            raise pause_exceeded(self.options.max_pause, self.replication.replicator.errors.stall_reason(MIRROR))

    def _pause_ms(self) -> int:
        return round((time.monotonic() - self._began) * 1000)
