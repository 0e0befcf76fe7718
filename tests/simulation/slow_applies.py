"""Slow applies: a member keeps running Raft and serving requests while its state falls behind its commit index."""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.member.applier import MAX_APPLY_SECONDS
from pyetcd.member.member import Member


class SlowApplies:
    """Implements pyetcd.member.applier.Owner, in place of the member.

    While ``seconds`` is not 0, each entry or slice uses up the applier's time for one event loop iteration, and the
    applier continues only after that many seconds.
    """

    def __init__(self, member: Member, spend: Callable[[float], object]) -> None:
        self.seconds = 0.0
        self._member = member
        self._spend = spend
        member.applier._member, member.applier._now = self, self.now

    def __getattr__(self, name: str) -> object:
        return getattr(self._member, name)

    def now(self) -> float:
        if self.seconds:
            self._spend(MAX_APPLY_SECONDS * 1.01)
        return self._member.now()

    def schedule_work(self, work: Callable[[], object], delay: float = 0.0) -> None:
        self._member.schedule_work(work, max(delay, self.seconds))
