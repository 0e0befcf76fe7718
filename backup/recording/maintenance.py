"""Background maintenance of an archive: merging small files, adding snapshots and applying retention."""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.remote_cluster.error_tracker import ErrorTracker
from pyetcd.remote_cluster.supervised_thread import Supervised

from ..storage.storage import Storage
from ..times import monotonic_now, now
from .merge import merge_small_files
from .retention import MakeBase, add_base, apply_retention
from .retention_cutoff import RetentionCutoff

INTERVAL_SECONDS = 100.0
SLACK_DIVISOR = 10
"""Data is kept up to a tenth longer than the retention period, so that new snapshots are not needed constantly."""
SETTLED_MILLISECONDS = 60_000
"""The time after which a change to users or roles has certainly been detected."""


def create_maintenance_thread(
    storage: Storage, retention: int, make_base: MakeBase, auth: Callable[[], int | None], errors: ErrorTracker
) -> Supervised:
    """Return the maintenance thread without starting it.

    ``retention`` is the retention period in milliseconds, or 0 to keep everything. ``auth`` returns the auth state for
    ``add_base``.
    """
    leeway, cutoff = retention // SLACK_DIVISOR, RetentionCutoff(retention)

    def one_round() -> None:
        errors.attempt("merging small change files", lambda: merge_small_files(storage))
        errors.attempt(
            "building a new base snapshot", lambda: add_base(storage, now() - SETTLED_MILLISECONDS, auth(), make_base)
        )
        if retention:
            oldest = cutoff.at(now(), monotonic_now())
            errors.attempt(
                "deleting data older than the retention period",
                lambda: apply_retention(storage, oldest, leeway, make_base),
            )

    return Supervised(
        "archive maintenance", one_round, errors, every=min(leeway / 2000 or INTERVAL_SECONDS, INTERVAL_SECONDS)
    )
