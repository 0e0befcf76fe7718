"""The stream of a move during a switch. It is the same in both directions."""

from __future__ import annotations

from typing import Any

from ...engine.engine import Engine
from ...engine.handover import describe_foreign_keys, settle
from ...engine.new_target import starting_state
from ...errors import MigrateError
from ...fencing.pause import Pause
from ...state.states import State
from ...switch.options import CutoverOptions
from ...switch.streams import EngineStream
from .link import Link
from .verification import compare_history


def may_compact(link: Link, options: CutoverOptions) -> bool:
    return not link.options.prefix or options.allow_shared_compaction or link.options.allow_shared_compaction


class MoveStream(EngineStream):
    def __init__(self, link: Link, options: CutoverOptions) -> None:
        assert link.engine is not None
        super().__init__(link.engine, options, may_compact=may_compact(link, options))
        self.outcome = f"the {link.standby.name} is the primary"
        self._link = link
        self._is_cutover = link.primary is link.source
        self._hashes: dict[str, Any] = {}

    def start_engine(self) -> Engine:
        return self._link.replicate()

    def prepare(self, pause: Pause) -> None:
        super().prepare(pause)
        # In lockstep, each later transaction is checked by its revision number.
        self._hashes = {**compare_history(self._link, self.engine, self.position()), "taken": "before the fence"}
        if self._hashes["equal"] is False:
            raise MigrateError(
                f"the clusters have different hashes at revision {self._hashes['revision']}; run 'pyetcd migrate "
                "compare' to find the differences"
            )
        settle(self.engine, pause.check, self._link.primary.client.revision())

    def hand_over(self, pause: Pause) -> dict[str, Any]:
        report = super().hand_over(pause)
        if self._is_cutover and (problems := describe_foreign_keys(self.engine.destination)):
            raise MigrateError(problems[0])
        return {"warnings": [], **report, "hash": self._hashes}

    def next_state(self) -> tuple[State, dict[str, Any]]:
        destination = self.engine.destination
        revisions = destination.ownership.revision, destination.position
        record = starting_state(*revisions, destination.leases.shortest_first(), lockstep=destination.lockstep)
        return State.REVERSING if self._is_cutover else State.FOLLOWING, dict(record)

    def reverse(self) -> None:
        self._link.replicate()
