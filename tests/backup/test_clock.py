"""A change of the system clock never makes a time resolve to the wrong revision."""

from __future__ import annotations

from pathlib import Path

import pytest
from pyetcd.backup import time_format
from pyetcd.backup.archive import Archive
from pyetcd.backup.errors import NotRestorable
from pyetcd.backup.gaps import GapKind, find_gaps
from pyetcd.backup.recording.jump_tolerant_clock import (
    BACKWARD_HOLD_MILLISECONDS,
    FORWARD_HOLD_MILLISECONDS,
    RecordingClock,
)
from pyetcd.backup.time_to_revision import revision_at

from tests.backup.recorded import NOON, Recording, record_five_seconds

DAY = 86_400_000


class Machine:
    """A machine whose system clock is ``error`` milliseconds ahead, ``elapsed`` milliseconds after NOON."""

    elapsed = error = 0


@pytest.fixture
def machine(monkeypatch: pytest.MonkeyPatch) -> Machine:
    made = Machine()
    monkeypatch.setattr(time_format, "now", lambda: NOON + made.elapsed + made.error)
    monkeypatch.setattr(time_format, "monotonic_now", lambda: made.elapsed)
    return made


@pytest.mark.parametrize("jump", [DAY, -DAY])
def test_temporary_system_clock_jump_does_not_change_the_recorded_times(machine: Machine, jump: int) -> None:
    """The jump is reported once."""
    jumps, readings = list[int](), []
    clock = RecordingClock(jumps.append)
    for machine.elapsed, machine.error in ((1000, jump), (4000, jump), (5000, 0), (DAY, 0)):
        readings.append(clock() - NOON)
        assert not clock.was_changed
    assert readings == [1000, 4000, 5000, DAY] and jumps == [jump]


@pytest.mark.parametrize(("jump", "hold"), [(DAY, FORWARD_HOLD_MILLISECONDS), (-DAY, BACKWARD_HOLD_MILLISECONDS)])
def test_backup_adopts_the_new_system_time_after_a_clock_jump_has_persisted_long_enough(
    machine: Machine, jump: int, hold: int
) -> None:
    clock = RecordingClock(str)
    machine.error = jump
    assert not clock.was_changed
    machine.elapsed = hold
    assert clock.was_changed
    clock.reset()
    assert clock() == NOON + hold + jump and not clock.was_changed


def test_recorded_time_does_not_go_back_when_the_system_clock_is_set_back_slightly(machine: Machine) -> None:
    clock = RecordingClock(pytest.fail)  # type: ignore[arg-type]
    machine.error = -1500
    assert clock() == NOON
    machine.elapsed = 2000
    assert clock() == NOON + 500


@pytest.fixture
def recording(tmp_path: Path) -> Recording:
    return record_five_seconds(tmp_path / "archive")


def change_clock(recording: Recording, moment: int) -> Archive:
    recording.source.now = moment
    recording.new_timeline(recording.source, is_restored=False)
    for number in range(5):
        recording.second((b"b", b"%d" % number))
    return Archive(recording.storage)


def test_restore_by_time_works_before_and_after_a_period_with_a_wrong_system_clock(
    recording: Recording,
) -> None:
    """The clock jumps ahead by one day and is then corrected. A restore to a time in between fails."""
    recording.source.now += DAY
    recording.buffer.record_leases({}, (), is_full_list=True)
    recording.second()
    recording.second((b"a", b"written at second 7"))
    archive = change_clock(recording, NOON + 10_000)
    assert archive.catalog.until == NOON + 15_000
    assert [revision_at(archive, NOON + each).revision for each in (3000, 12_000)] == [4, 9]
    with pytest.raises(NotRestorable, match="clock"):
        revision_at(archive, NOON + 8000)
    assert [gap.kind for gap in find_gaps(archive.catalog)] == [GapKind.CLOCK]


def test_restore_rejects_a_time_that_is_ambiguous_because_the_clock_was_set_back(recording: Recording) -> None:
    archive = change_clock(recording, NOON + 2000)
    with pytest.raises(NotRestorable, match="ambiguous"):
        revision_at(archive, NOON + 4000)
    assert [revision_at(archive, NOON + each).revision for each in (1000, 7000)] == [2, 11]


def test_restore_is_refused_for_a_time_that_the_system_clock_skipped(recording: Recording) -> None:
    archive = change_clock(recording, NOON + DAY)
    with pytest.raises(NotRestorable, match="has a gap"):
        revision_at(archive, NOON + DAY - 1000)
