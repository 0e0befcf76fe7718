"""Counts rejected learner promotions and rejected snapshots for the metrics.

As in etcd, a counter appears in the metrics only once its value is above zero.
"""

from __future__ import annotations

from collections import Counter
from typing import Final

UNKNOWN_SENDER: Final = "UNKNOWN_SNAPSHOT_SENDER"


class RejectionCounters:
    """Counts rejected learner promotions by reason, and rejected snapshots by sender."""

    __slots__ = ("promotions", "snapshots")

    def __init__(self) -> None:
        self.promotions: Counter[str] = Counter()
        self.snapshots: Counter[str] = Counter()
