"""Every transition between member phases, and the requests that each phase accepts."""

from __future__ import annotations

import pytest

from pyetcd.errors import DiskFailure, EtcdError, NoLeader, Stopped, TooManyRequests
from pyetcd.member.lifecycle import Availability, Event, Phase
from pyetcd.state.apply.result import ApplyResult
from tests.member.stepped import World, ignore

AFTER = """
              leader found   leader lost   fell behind   caught up    disk failed   disk recovered   stopped
electing      serving        electing      electing      electing     read only     electing         stopping
serving       serving        electing      overloaded    serving      read only     serving          stopping
overloaded    overloaded     electing      overloaded    serving      read only     overloaded       stopping
read only     read only      read only     read only     read only    read only     serving          stopping
stopping      stopping       stopping      stopping      stopping     stopping      stopping         stopping
"""

REACHED: dict[Phase, list[Event]] = {
    Phase.ELECTING: [],
    Phase.SERVING: [Event.LEADER_FOUND],
    Phase.OVERLOADED: [Event.LEADER_FOUND, Event.FELL_BEHIND],
    Phase.READ_ONLY: [Event.LEADER_FOUND, Event.DISK_FAILED],
    Phase.STOPPING: [Event.STOPPED],
}

FULL = DiskFailure("full")

TAKES: dict[Phase, tuple[type[EtcdError] | None, type[EtcdError] | None]] = {
    # (error for a proposal, error for a linearizable read)
    Phase.ELECTING: (None, NoLeader),
    Phase.SERVING: (None, None),
    Phase.OVERLOADED: (TooManyRequests, None),
    Phase.READ_ONLY: (DiskFailure, None),
    Phase.STOPPING: (Stopped, None),
}


def bring(availability: Availability, phase: Phase) -> Availability:
    for event in REACHED[phase]:
        happen(availability, event)
    assert availability.phase is phase
    return availability


def happen(availability: Availability, event: Event) -> None:
    if event is Event.DISK_FAILED:
        availability.disk_failed(FULL)
    else:
        availability.transition(event)


def cells() -> list[tuple[Phase, Event, Phase]]:
    """Return the phase before, the event and the phase after for each cell of the table above."""
    head, *rows = (line.split("  ") for line in AFTER.strip().splitlines())
    events = [Event(cell.strip()) for cell in head if cell]
    table = [[Phase(cell.strip()) for cell in row if cell] for row in rows]
    assert [row[0] for row in table] == list(Phase) and events == list(Event)
    return [(row[0], event, after) for row in table for event, after in zip(events, row[1:], strict=True)]


@pytest.mark.parametrize(("before", "event", "after"), cells())
def test_member_follows_its_transition_table_for_every_lifecycle_phase_and_event(
    before: Phase, event: Event, after: Phase
) -> None:
    availability = bring(Availability(ignore), before)
    happen(availability, event)
    assert availability.phase is after


@pytest.mark.parametrize("phase", Phase)
def test_member_accepts_or_rejects_reads_and_writes_based_on_its_lifecycle_phase(phase: Phase) -> None:
    world = World()
    world.elect()
    world.member.availability = bring(Availability(ignore), phase)
    proposal, reads = world.put(b"k"), list[EtcdError | None]()
    world.member.linearizable(reads.append)
    world.settle()
    refused, unread = TAKES[phase]
    assert type(proposal[0]) is (refused or ApplyResult)
    assert type(reads[0]) is (unread or type(None))


def test_member_reports_an_election_in_progress_when_the_leader_becomes_unknown() -> None:
    """The member does not have to be the leader itself."""
    world = World()
    world.elect()
    for leader, phase in ((77, Phase.SERVING), (0, Phase.ELECTING)):
        world.member.engine.leader = leader  # type: ignore[misc]
        world.put(b"k")
        world.settle()
        assert (world.member.leader, world.member.availability.phase) == (leader, phase)


def test_member_rejects_proposals_and_reports_the_error_after_a_disk_failure_and_a_stop() -> None:
    assert bring(Availability(ignore), Phase.READ_ONLY).proposal_error is FULL
    stopping = bring(Availability(ignore), Phase.READ_ONLY)
    stopping.transition(Event.STOPPED)
    assert type(stopping.proposal_error) is Stopped and stopping.failure is FULL
