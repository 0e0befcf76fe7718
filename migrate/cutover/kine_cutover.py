"""The cutover for a source that runs kine, an etcd API layer on top of an SQL database.

This cutover differs from a normal cutover in two ways:

- kine has no authentication or alarms with which to block writes. Unless the user selects another way to block them,
  the cutover only checks that clients have stopped writing.
- There is no rollback, so the cutover completes the migration. The new member cannot replicate its writes back to kine,
  because kine accepts only the kinds of transactions that Kubernetes sends.
"""

from __future__ import annotations

import time
from typing import Any

from pyetcd.remote_cluster.recent_errors import describe_error

from ..background_task_names import MIRROR
from ..errors import MigrateError
from ..replication_direction import Replication
from ..states import State
from .cutover import timeout_error
from .fences import Fence
from .forced_cutover import promote
from .options import CutoverOptions

QUIET_SECONDS = 12.0
"""How long kine must have had no write. A running kube-apiserver renews its identity lease every 10 seconds."""
POLL_SECONDS = 0.02
CONFIRM_SECONDS = 0.1  # How long the cutover looks for writes that pass the fence.
STILL_WRITING = (
    "clients still write to kine, and the cutover cannot block their writes. Stop the Kubernetes API server, and run "
    "the cutover again"
)
OLD_CLUSTER = "new writes are not replicated to kine, and writes to kine never reach this member. Stop kine"


def can_fence_kine(options: CutoverOptions, *, forwards: bool) -> bool:
    """Return whether the selected ``--fence`` option can block writes to kine, which has no users or alarms.

    The result is True in two cases:

    - The option is ``--fence command``.
    - The option is ``--fence none``, and ``forwards`` is true. Clients then send their writes to kine through the new
      member, which can pause those writes itself.
    """
    return options.fence == "command" or (options.fence == "none" and forwards)


def cut_over_from_kine(
    replication: Replication, options: CutoverOptions, fence: Fence | None, hold: Fence | None = None
) -> dict[str, Any]:
    """Cut over from kine to the pyetcd server that replicates kine's data, and return a report.

    The report includes kine's last revision and the duration of the write pause. If a step fails, the function undoes
    the cutover and raises MigrateError. In that case, kine continues to handle client writes.

    ``hold`` pauses the writes that the mirror forwards, which ``fence`` may not block.
    """
    try:
        quiet_since = _wait_until_quiet(replication) if fence is None else None
        began = time.monotonic()
        if hold is not None:
            hold.block_writes()
        if fence is not None:
            fence.prepare()
            fence.block_writes()
        revision = _drain(replication, began + options.max_pause, quiet_since)
        report = {
            "revision": revision,
            "hash": {"equal": None, "revision": revision, "reason": "kine has no hashes"},
            "leases": len(replication.member.leases()),
            "fence": options.fence if fence else "none",
            "pause_ms": round((time.monotonic() - began) * 1000),
            "old_cluster": OLD_CLUSTER,
        }
        promote(replication.member, replication.state_file, report, replication.lock)
    except Exception as error:  # undo after any error, because clients may be waiting
        if replication.state_file.state is State.FOLLOWING:
            replication.undo_cutover()
        raise MigrateError(f"the cutover failed and was undone: {describe_error(error)}") from error
    replication.log.info("mirror: cutover finished; this member now accepts writes", revision=revision)
    return report


def _wait_until_quiet(replication: Replication) -> float:
    """Wait until QUIET_SECONDS have passed since a client last wrote to kine, and return the time of that write.

    Raises MigrateError if a client writes during the wait.
    """
    lag = replication.replicator.lag
    assert lag is not None  # otherwise a precondition would have failed
    _catch_up(replication, time.monotonic() + QUIET_SECONDS)
    written_at = lag.written_at
    while lag.written_at == written_at and time.monotonic() < written_at + QUIET_SECONDS:
        replication.lock.raise_if_shutting_down()
        time.sleep(POLL_SECONDS)
    if lag.written_at != written_at:
        raise MigrateError(STILL_WRITING)
    return written_at


def _drain(replication: Replication, deadline: float, quiet_since: float | None) -> int:
    """Replicate kine's remaining changes, stop replication, and return the member's revision.

    Raises MigrateError if a client still writes. kine's revision can keep rising while keys expire. The member later
    expires those keys itself.
    """
    lag = replication.replicator.lag
    assert lag is not None  # otherwise a precondition would have failed
    _catch_up(replication, deadline)
    written_at = quiet_since or lag.written_at
    time.sleep(CONFIRM_SECONDS)
    _catch_up(replication, deadline)
    replication.replicator.stop()
    if lag.written_at != written_at:
        raise MigrateError(STILL_WRITING)
    return replication.member.revision


def _catch_up(replication: Replication, deadline: float) -> int:
    """Read kine's current revision, wait until the new member has reached it, and return that revision."""
    wanted = replication.source.revision()
    while replication.member.revision < wanted:
        replication.lock.raise_if_shutting_down()
        if time.monotonic() > deadline:
            late = f"the mirror did not reach revision {wanted} in time"
            raise timeout_error(late, replication.replicator.errors.stall_reason(MIRROR), "retry, or raise --max-pause")
        time.sleep(POLL_SECONDS)
    return wanted
