"""A rollback that fails is reverted."""

from __future__ import annotations

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any, cast

import pytest
from pyetcd.migrate.cutover.options import CutoverOptions
from pyetcd.migrate.cutover.rollback import Rollback
from pyetcd.migrate.errors import MigrateError
from pyetcd.migrate.replication_direction import Replication
from pyetcd.migrate.reverse.reverse_replication import ReverseReplicator
from pyetcd.migrate.states import State


class Sides:
    """A fake member and an old cluster that never catches up. ``did`` records the calls of the rollback."""

    def __init__(self, go_on: Callable[[], object]) -> None:
        self.did: list[str] = []
        self.member = SimpleNamespace(stop_writes=self._note("close", 5), accept_writes=self._note("open"))
        self.reverse = SimpleNamespace(lag=0, position=4, lockstep=False, stall_reason="", stop=self._note("stop"))
        self.reverse.catch_up = lambda _, check: list(iter(check, "never"))
        self.replication = SimpleNamespace(
            state_file=SimpleNamespace(state=State.REVERSING),
            forwards=False,
            member=self.member,
            start_reverse=self._note("start"),
            lock=SimpleNamespace(run_final_step=lambda action: action(), raise_if_shutting_down=go_on),
        )

    def _note(self, name: str, answer: Any = None) -> Any:
        return lambda *_: (self.did.append(name), answer)[1]

    def roll_back(self, max_pause: float) -> None:
        sides = cast(Replication, self.replication), cast(ReverseReplicator, self.reverse)
        Rollback(*sides, CutoverOptions(max_lag=10, max_pause=max_pause)).run()


def test_aborted_rollback_never_runs_two_reverse_replication_threads() -> None:
    """Otherwise two replicators would write to the old cluster."""
    sides = Sides(lambda: None)
    with pytest.raises(MigrateError, match=r"undone after .* exceeded --max-pause"):
        sides.roll_back(max_pause=0.0)
    assert sides.did == ["close", "open", "stop", "start"]


def test_rollback_that_times_out_reports_why_reverse_replication_is_stalled() -> None:
    sides = Sides(lambda: None)
    sides.reverse.stall_reason = "[Errno 28] No space left on device"
    with pytest.raises(MigrateError, match=r"--max-pause \(0 s\), because replication is stalled: .* No space left"):
        sides.roll_back(max_pause=0.0)


def test_new_member_resumes_accepting_writes_if_a_rollback_is_aborted_while_writes_are_paused() -> None:
    def abort_during_pause() -> None:
        if "close" in sides.did:
            raise MigrateError("the migration process is shutting down")

    sides = Sides(abort_during_pause)
    with pytest.raises(MigrateError, match=r"undone after .* is shutting down"):
        sides.roll_back(max_pause=3600.0)
    assert sides.did == ["close", "open", "stop", "start"]
