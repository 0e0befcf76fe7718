"""Observes the members after each event loop iteration, to aim faults at state transitions and to count overlaps."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from itertools import combinations
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from tests.simulation.node import Node

ACTIVITIES = (
    *("wal-write", "checkpoint", "compaction", "sliced-apply", "watch-catch-up", "snapshot-send", "snapshot-install"),
    *("membership-change", "election", "shutdown"),
)
"""The background activities of a member. Any two of them can overlap on one member."""
PHASES = ("draft", "watch-delivery", "engine-switch", "leadership", "lease-authority", "read-wait")
"""Other states that begin and end. Some are part of an activity, and some exclude each other."""
EVENTS = ("vote", "wal-rotation", "file-removal", "background-job", "lease-expiry", "lease-checkpoint")
NAMES = (*ACTIVITIES, *PHASES, *EVENTS)
PAIRS = tuple(combinations(ACTIVITIES, 2))
Overlaps = Counter[tuple[str, str]]


def _observe(node: Node) -> tuple[object, ...]:
    """Return a value for each of NAMES: whether a state is active, or a value that changes with each event."""
    member = node.member
    consensus, hub, lessor = member.consensus, member.hub, member.lessor
    return (
        node.wal._in_flight > 0,
        node.checkpoints._running,
        bool(node.compactor._queue),
        member.applier.busy,
        bool(hub.catch_up.waiting or hub.catch_up.scans),
        node.snapshots_in_flight > 0,
        node.is_installing,
        node.pending_change > 0,
        not consensus.leader,
        node.is_stopping,
        node.store.has_draft,
        hub.notifying,
        consensus.pending_switch is not None,
        consensus.leader == node.id,
        lessor.primary,
        member.reads is not None and bool(member.reads.confirmed_reads),
        consensus.vote,
        node.wal._segment,
        node.disk.removals,
        node.background.finished,
        lessor.expired_count,
        lessor.checkpoint_serial,
    )


class Activities:
    """Counts overlaps, and calls ``on_transition`` with a node and a name such as ``election`` or ``election-end``."""

    def __init__(self, on_transition: Callable[[Node, str], object]) -> None:
        self.overlaps: Overlaps = Counter()
        self._on_transition = on_transition

    def observe(self, node: Node) -> None:
        before, now = node.observed, _observe(node)
        if now == before:
            return
        node.observed = now
        for at, old in enumerate(before):
            if old != now[at]:
                self._on_transition(node, f"{NAMES[at]}-end" if now[at] is False else NAMES[at])
        for one, other in combinations([at for at in range(len(ACTIVITIES)) if now[at]], 2):
            if not (before and before[one] and before[other]):
                self.overlaps[NAMES[one], NAMES[other]] += 1


def is_active(node: Node, name: str) -> bool:
    return node.is_up and dict(zip(NAMES, node.observed, strict=False)).get(name) is True


def missing_pairs(overlaps: Overlaps) -> list[tuple[str, str]]:
    return [pair for pair in PAIRS if not overlaps[pair]]


def format_overlaps(overlaps: Overlaps) -> str:
    """Return a table that shows how often each pair of activities overlapped on one member."""
    lines = ["Overlaps on one member" + "".join(f"{number:7}" for number in range(1, len(ACTIVITIES)))]
    for at, name in enumerate(ACTIVITIES):
        counts = "".join(f"{overlaps[other, name]:7}" for other in ACTIVITIES[:at])
        lines.append(f"{at + 1:2} {name:19}{counts}".rstrip())
    missing = ", ".join(" and ".join(pair) for pair in missing_pairs(overlaps))
    return "\n".join((*lines, f"Pairs that never overlapped: {missing or 'none'}"))
