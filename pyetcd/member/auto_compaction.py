"""Compacts the key-value history automatically, at the times and revisions that a ``Schedule`` chooses."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from pyetcd.errors import Compacted
from pyetcd.member.member import Member
from pyetcd.member.proposal import Result
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.apply.result import ApplyResult


class Schedule(Protocol):
    """Decides the times and revisions of automatic compactions. See operations/config/auto_compaction.py."""

    next_tick: float

    def tick(self, now: float, revision: int) -> int | None: ...

    def done(self, now: float, revision: int) -> None: ...


class AutoCompaction:
    """Runs automatic compactions at the times that ``schedule`` chooses.

    The schedule runs on every member, but only the leader proposes compactions.
    """

    def __init__(self, member: Member, schedule: Schedule) -> None:
        self.member = member
        self.schedule = schedule
        self._cancel: Callable[[], None] | None = None

    def start(self) -> None:
        """Set a timer for the next tick of the compaction schedule."""
        delay = max(self.schedule.next_tick - self.member.now(), 0.0)
        self._cancel = self.member.later(delay, self._tick)

    def stop(self) -> None:
        if self._cancel is not None:
            self._cancel()

    def _tick(self) -> None:
        target = self.schedule.tick(self.member.now(), self.member.store.revision)
        if target is not None and self.member.is_leader:
            request = rpc.CompactionRequest(revision=target)
            self.member.propose_as_leader(
                "compaction", request.SerializeToString(), request, lambda result: self._compacted(target, result)
            )
        self.start()

    def _compacted(self, target: int, result: Result) -> None:
        """If the compaction at revision ``target`` succeeded, report the success to the schedule.

        A Compacted error counts as a success, because the error means that another client has compacted first.
        """
        if isinstance(result, (ApplyResult, Compacted)):
            self.schedule.done(self.member.now(), target)
