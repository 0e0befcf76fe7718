"""Prepare a destination for the origin's clients, and name the guarantees that a switch cannot keep."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from heapq import nsmallest
from typing import NamedTuple

from pyetcd.remote_cluster.compaction import is_revision_compacted

from ..compare.diff import format_key
from ..errors import MigrateError
from ..formatting import capitalize_first
from .destination import FOREIGN_CHANGE, Destination
from .engine import Checkpoint, Engine
from .leases import renew_leases
from .lock_queues import group_queues
from .origin import read_key
from .save_overwritten_values import describe_undone_writes
from .silent_members import ACCEPT_UNANSWERED, wait_for_late_writes

MAX_NAMED = 20
STALL_SECONDS = 10.0
ALLOW_COMPACTION = "let a move compact the history of that cluster's other users with --allow-shared-compaction"
ACCEPT = "To switch despite this risk, pass --accept-renumbering"


class Review(NamedTuple):
    """The consequences of a switch. ``risks`` can break a guarantee, and ``warnings`` cannot."""

    risks: list[str]
    warnings: list[str]
    advice: str = ACCEPT

    def blockers(self, is_accepted: bool) -> list[str]:
        return [] if is_accepted else [f"{risk}. {self.advice}" for risk in self.risks]

    def notices(self, is_accepted: bool) -> list[str]:
        return [capitalize_first(text) for text in self.risks * is_accepted + self.warnings]


def name_keys(keys: Iterable[bytes]) -> str:
    every = list(keys)
    names = ", ".join(format_key(key) or "the top level" for key in nsmallest(MAX_NAMED, every))
    return names + (f" and {len(every) - MAX_NAMED} more" if len(every) > MAX_NAMED else "")


def describe_foreign_keys(destination: Destination) -> list[str]:
    """Return a message if the destination differs from the origin because of its own clients."""
    if not (keys := destination.ownership.foreign_keys.copy()):
        return []
    return [
        f"other clients have changed keys in {destination.rules.label} ({name_keys(keys)}). To replace their changes "
        "with the source's data, stop those clients, and start again with --overwrite"
    ]


def review_switch(destination: Destination, *, may_compact: bool) -> Review:
    """Return what switching clients to the destination would mean now. The function only reads."""
    review, label, cluster = Review([], []), destination.rules.label, destination.cluster
    if destination.lockstep:
        return review
    if not destination.keeps_floor:
        review.risks.append(
            f"keys in {label} have lower revision numbers than clients have seen (that cluster is at revision "
            f"{destination.ownership.revision}, and the primary at {destination.position}), "
            "so watches can miss changes and outdated comparisons can succeed. Restart all clients when they switch"
        )
    elif not (may_compact and destination.may_compact) and not is_revision_compacted(cluster, destination.position + 1):
        review.risks.append(
            f"resumed watches would receive wrong events unless {label} is compacted. Restart the clients when they "
            f"switch, or {'log in with the root role' if may_compact else ALLOW_COMPACTION}"
        )
    else:
        review.warnings.append(
            f"{label} has its own revision numbers and key versions, so resumed watches get a compaction error"
        )
    if destination.rules.undoes_at_once:
        review.warnings.extend(describe_undone_writes(destination.ownership.foreign_writes))
    candidates = destination.leased.candidates.copy()

    def is_renumbered(key: bytes) -> bool:
        kv = read_key(cluster.range, key)
        return kv is None or kv.create_revision != candidates[key]

    queues = group_queues(candidates)
    if waiting := [key for queue in queues if len(queue) > 1 and any(map(is_renumbered, queue)) for key in queue]:
        review.risks.append(
            "a lock or an election could get two holders, because waiting clients remember create revisions that "
            f"differ in {label} (keys: {name_keys(waiting)}). Stop the waiting clients until after the switch"
        )
    if held := [queue[0] for queue in queues if len(queue) == 1]:
        review.warnings.append(
            f"the holders of locks and elections keep their keys ({name_keys(held)}), but a holder that checks its "
            "key's create revision cannot proclaim or resign there, and must close its session instead"
        )
    if directories := destination.leased.possible_locks():
        review.warnings.append(
            f"these directories have several leased keys, and are possible locks: {name_keys(directories)}. A lock "
            "whose waiting clients remember revisions could get two holders, so stop such clients during the switch"
        )
    return review


def review_unanswered_writes(destination: Destination, check: Callable[[], object]) -> Review:
    """Return the members that can still get an abandoned write. Audit the destination afterward."""
    risks = wait_for_late_writes(destination.cluster, destination.ownership.abandoned, check)
    return Review(risks, [], ACCEPT_UNANSWERED)


def settle(engine: Engine, check: Callable[[], object], revision: int = 0) -> Checkpoint:
    """Wait for ``revision`` and any necessary repair. Raises MigrateError if replication stays stalled."""
    worked_at = time.monotonic()

    def check_progress() -> None:
        nonlocal worked_at
        check()
        if not (reason := engine.stall_reason):
            worked_at = time.monotonic()
        elif time.monotonic() > worked_at + STALL_SECONDS:
            raise MigrateError(f"replication is stalled: {reason}. Fix that problem, and retry")

    return engine.catch_up(revision, check_progress)


def hand_over(engine: Engine, check: Callable[[], object], *, may_compact: bool) -> int:
    """Stop an engine that has caught up, make its destination safe for clients, and return the number of leases.

    ``check`` is called during long steps, and can raise an exception. A new engine can continue at any point. Call
    ``renew_long_leases`` afterward.
    """
    engine.stop()
    destination = engine.destination
    destination.on_progress = check
    # A client may have renewed a lease just now, so each lease needs its full TTL.
    alive = destination.leases.sync()
    renew_leases(destination.cluster, destination.leases.short_leases())
    destination.audit()
    if destination.lockstep and not destination.is_consistent:
        destination.leave_lockstep(FOREIGN_CHANGE)
    try:
        destination.repair()
        if not destination.lockstep:
            # A watch that has every event resumes at the next revision, so that revision must be compacted too.
            destination.raise_revision(destination.position + 2)
            if may_compact:
                destination.compact(min(destination.position + 2, destination.ownership.revision))
    finally:
        destination.connection.close()
        engine.save()
    return len(alive)


def require_accepted(review: Review, is_accepted: bool) -> None:
    if blockers := review.blockers(is_accepted):
        raise MigrateError("; ".join(blockers))
