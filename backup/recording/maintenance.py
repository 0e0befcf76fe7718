"""Background maintenance of an archive: merging small files, adding snapshots and applying retention."""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.remote_cluster.error_tracker import ErrorTracker
from pyetcd.remote_cluster.supervised_thread import Supervised

from ..storage.storage import Storage
from ..times import now, steady
from .merge import join_small
from .retention import MakeBase, add_base, thin_out
from .retention_cutoff import Horizon

INTERVAL_SECONDS = 100.0
SLACK_DIVISOR = 10
"""Data is kept up to a tenth longer than the retention period, so that new snapshots are not needed constantly."""
SETTLED_MILLISECONDS = 60_000
"""An auth change of this age has certainly been detected."""


def upkeep(
    storage: Storage, retention: int, make_base: MakeBase, auth: Callable[[], int | None], errors: ErrorTracker
) -> Supervised:
    """Return the maintenance thread without starting it.

    ``retention`` is the retention period in milliseconds, or 0 to keep everything. ``auth`` returns the auth state for
    ``add_base``.
    """
    leeway, cutoff = retention // SLACK_DIVISOR, Horizon(retention)

    def one_round() -> None:
        errors.attempt("merging small change files", lambda: join_small(storage))
        errors.attempt(
            "building a new base snapshot", lambda: add_base(storage, now() - SETTLED_MILLISECONDS, auth(), make_base)
        )
        if retention:
            oldest = cutoff.at(now(), steady())
            errors.attempt(
                "deleting data older than the retention period", lambda: thin_out(storage, oldest, leeway, make_base)
            )

    return Supervised(
        "archive maintenance", one_round, errors, every=min(leeway / 2000 or INTERVAL_SECONDS, INTERVAL_SECONDS)
    )
