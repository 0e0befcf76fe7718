"""Rolls back a cutover, so that the old cluster handles client writes again.

The rollback waits for the old cluster to catch up with the new member. It then blocks writes to the new member and
replicates the remaining writes. Finally, it compares the two clusters and lets the old cluster accept writes.
"""

from __future__ import annotations

import time
from typing import Any

from pyetcd.remote_cluster.recent_errors import describe_error

from ..compare.hashes import compare_hashes
from ..errors import MigrateError
from ..replication_direction import Replication
from ..reverse.handover import hand_over, require_accepted, review_switch
from ..reverse.reverse_replication import ReverseReplicator
from ..states import State
from .cutover import HASH_SECONDS, describe_different_hashes, pause_exceeded
from .options import CutoverOptions

POLL_SECONDS = 0.005
ACCEPTABLE_LAG = 20  # an acceptable lag in revisions, which takes the old cluster a few syncs
MEASURE_SECONDS = 0.25
MAX_THROTTLE_SECONDS = 10.0
MIN_WRITE_RATE = 10.0  # minimum throttled rate, in writes per second
OUTDATED = (
    "the mirror does not serve reads while it copies the source again after a rollback; try again, or connect to the "
    "source"
)


class Rollback:
    """One attempt to undo a cutover, so that the old cluster handles client writes again.

    Args:
        reverse: The replicator that copies the new member's writes to the old cluster. It must be running.
    """

    def __init__(self, replication: Replication, reverse: ReverseReplicator, options: CutoverOptions) -> None:
        self.replication = replication
        self.reverse = reverse
        self.member = replication.member
        self.state_file = replication.state_file
        self.max_lag = options.max_lag
        self.max_pause = options.max_pause
        self.accept_renumbering = options.accept_renumbering

    def run(self) -> dict[str, Any]:
        """Switch back from the new pyetcd member to the old cluster, and return a report for the user.

        Raises MigrateError if the rollback fails. The new pyetcd member then continues to accept writes.
        """
        if self.reverse.lag > self.max_lag:
            why = self.reverse.stall_reason or "wait for it to catch up"
            raise MigrateError(
                f"cannot roll back, because the old cluster is {self.reverse.lag} revisions behind "
                f"(limit: {self.max_lag}): {why}"
            )
        early_hashes = self._hash_early()
        self._began = time.monotonic()
        try:
            self._throttle_to_catch_up()
            self._began = time.monotonic()
            # With forwarding, writes are held instead of rejected. They are forwarded afterward, or accepted if the
            # rollback is undone.
            last = self.member.stop_writes("hold" if self.replication.forwards else "refuse")
            report = self._catch_up_and_commit(last, early_hashes)
        except Exception as error:  # undo after any error, because clients are waiting
            self.replication.lock.run_final_step(self._resume_as_primary)
            raise MigrateError(
                f"the rollback failed and was undone after {self._pause_ms()} ms, so writes still go to this pyetcd "
                f"member: {describe_error(error)}"
            ) from error
        if not self.reverse.lockstep:
            self.member.stop_reads(OUTDATED)
        self.replication.fence.try_remove()
        report["pause_ms"] = self._pause_ms()
        self.replication.log.info("mirror: rollback finished; the old cluster accepts writes again", **report)
        self.replication.save_best_effort(rollback={**report, "at": time.time()})
        self.replication.lock.run_final_step(self.replication.fence_member)
        self.replication.lock.run_final_step(self.reverse.destination.leases.renew_long_leases)
        self.replication.lock.run_final_step(self._resume_as_mirror)
        return {**report, "old_cluster": self.replication.fence.describe_access()}

    def _resume_as_primary(self) -> None:
        self.member.accept_writes({})
        self.reverse.stop()  # two reverse replicators would write every change twice
        self.replication.start_reverse()

    def _throttle_to_catch_up(self) -> None:
        """Throttle client writes until the old cluster has nearly caught up, to keep the coming write pause short.

        The write limit is half of the measured replication rate, but at least MIN_WRITE_RATE. The method returns after
        MAX_THROTTLE_SECONDS even if the old cluster is still behind.
        """
        had, began = self.reverse.position, time.monotonic()
        while self.reverse.lag > ACCEPTABLE_LAG and time.monotonic() < began + MEASURE_SECONDS:
            self._wait()
        if self.reverse.lag <= ACCEPTABLE_LAG:
            return
        pace = max((self.reverse.position - had) / MEASURE_SECONDS / 2, MIN_WRITE_RATE)
        log = self.replication.log
        log.info(
            "mirror: throttling writes so that the old cluster can catch up for the rollback",
            lag=self.reverse.lag,
            per_second=round(pace),
        )
        self.member.throttle_writes(pace)
        while self.reverse.lag > ACCEPTABLE_LAG and time.monotonic() < began + MAX_THROTTLE_SECONDS:
            self._wait()

    def _wait(self) -> None:
        """Sleep for one poll interval. Raises MigrateError if the process is shutting down."""
        self.replication.lock.raise_if_shutting_down()
        time.sleep(POLL_SECONDS)

    def _hash_early(self) -> dict[str, Any]:
        """Compare the hashes of the old cluster and the new member before the rollback blocks client writes.

        Return the comparison as a dictionary, with the time that hashing took in the ``seconds`` field. If hashing was
        slow, the rollback reuses this result instead of hashing again while writes are blocked.

        If the revision numbers of the two clusters have diverged, skip the comparison and return an empty dictionary.
        """
        if not self.reverse.lockstep:
            return {}
        began = time.monotonic()
        hashes = self._compare_hashes(self.reverse.position)
        return {**hashes, "seconds": round(time.monotonic() - began, 3), "taken": "before the fence"}

    def _compare_hashes(self, revision: int) -> dict[str, Any]:
        self.reverse.destination.sync_compaction()
        hashes = compare_hashes(self.replication.source, self.member, revision)
        if hashes["equal"] is False:
            raise MigrateError(describe_different_hashes(revision))
        return hashes

    def _catch_up_and_commit(self, last: int, early_hashes: dict[str, Any]) -> dict[str, Any]:
        self.reverse.catch_up(last, self._check_deadline)
        hand_over(self.reverse, self._check_deadline, may_compact=True)
        review = review_switch(self.reverse.destination, may_compact=True)
        require_accepted(review, self.accept_renumbering)  # A lock may have become contended since the last review.
        report: dict[str, Any] = {"revision": last, "lockstep": self.reverse.lockstep}
        if warnings := review.notices(self.accept_renumbering):
            report["warnings"] = warnings
        if self.reverse.lockstep:  # every transaction since the early hash got the same revision on both sides
            slow = early_hashes.get("seconds", 0.0) > HASH_SECONDS
            report["hash"] = early_hashes if slow else self._compare_hashes(last)
        self.replication.lock.raise_if_shutting_down()
        # Clients may write to the old cluster from now on. Save the state first, so that a restart after a crash keeps
        # this member fenced.
        closed = self.replication.fence.recovery_record()  # kept until the old cluster is unfenced
        if self.reverse.lockstep:
            self.state_file.commit_state(State.FOLLOWING, **closed)
        else:
            self.state_file.commit_state(State.COPYING, moved_in=None, **closed)
        return report

    def _resume_as_mirror(self) -> None:
        """Resume replication from the old cluster to this member.

        If the revision numbers of the two clusters have diverged, the method starts to copy all of the old cluster's
        data again. Otherwise, replication continues with the existing data.
        """
        replication = self.replication
        replication.reverse = None
        if self.reverse.lockstep:
            replication.replicator.start()
        else:
            replication.replicator.resync.begin(
                MigrateError("the revision numbers of the two clusters diverged after the cutover")
            )

    def _check_deadline(self) -> None:
        if time.monotonic() - self._began > self.max_pause:
            raise pause_exceeded(self.max_pause, self.reverse.stall_reason)
        self.replication.lock.raise_if_shutting_down()

    def _pause_ms(self) -> int:
        return round((time.monotonic() - self._began) * 1000)
