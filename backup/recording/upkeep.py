"""Keeps an archive in shape beside the recorder: joins small files, adds snapshots, removes what is old."""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.source.supervised import Supervised
from pyetcd.source.troubles import Troubles

from ..storage.storage import Storage
from ..times import now, steady
from .horizon import Horizon
from .joining import join_small
from .retention import MakeBase, add_base, thin_out

ROUND_SECONDS = 100.0
LEEWAY = 10
"""A tenth more than wanted is kept, so that a new snapshot is not needed all the time."""
SETTLED_MILLISECONDS = 60_000
"""A change of users that is so old has been noticed."""


def upkeep(
    storage: Storage, keep: int, make_base: MakeBase, auth: Callable[[], int | None], troubles: Troubles
) -> Supervised:
    """Return the work, not started.  ``keep``: milliseconds, 0 for ever.  ``auth`` gives what add_base needs."""
    leeway, horizon = keep // LEEWAY, Horizon(keep)

    def one_round() -> None:
        troubles.attempt("the joining of small files", lambda: join_small(storage))
        troubles.attempt("a newer snapshot", lambda: add_base(storage, now() - SETTLED_MILLISECONDS, auth(), make_base))
        if keep:
            oldest = horizon.at(now(), steady())
            troubles.attempt("the removal of what is old", lambda: thin_out(storage, oldest, leeway, make_base))

    return Supervised("the upkeep", one_round, troubles, every=min(leeway / 2000 or ROUND_SECONDS, ROUND_SECONDS))
