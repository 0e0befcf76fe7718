"""A table of every migration state, every event that can occur in it, and the resulting state.

lifecycle.RULES defines which cluster accepts writes in each state, and the role of the other cluster. After each cell,
every acknowledged write exists, and a source that accepts writes has its own users and no alarms. Two unrelated
clusters, one of them with the source's cluster ID, must be unchanged.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from tests.migrate import events
from tests.migrate.lifecycle import RULES, MigrationLifecycle
from tests.migrate.unrelated_clusters import Bystanders

TABLE = """
                        | planned   | copying   | failed    | following | cutting over | reversing | done | rolled back
killed with -9          | a         | following | b         | following | following    | reversing | done | rolled back
stopped                 | a         | following | b         | following | following    | reversing | done | rolled back
disk full for seconds   | following | following | following | following | following    | reversing | done | rolled back
--from another id       | c         | following | following | following | following    | reversing | done | rolled back
--from an equal id      | c         | following | following | following | following    | reversing | done | rolled back
--from unreachable      | following | following | following | following | following    | reversing | done | rolled back
address is rerouted     | c         | following | b         | following | following    | reversing | done | rolled back
a second process        | a         | copying   | b         | following | cutting over | reversing | done | rolled back
source restarts         | following | following | following | following | reversing    | reversing | done | rolled back
compacted too far       | d         | following | d         | following | e            | reversing | f    | rolled back
clock jumps by a day    | a         | following | b         | following | cutting over | reversing | done | rolled back
the same command again  | planned   | g         | following | g         | reversing    | reversing | done | rolled back
"""
CANNOT = {
    "a": "no process is running yet",
    "b": "no process is running, because the copy failed",
    "c": "no cluster is known yet, so the first address defines the source",
    "d": "replication has not started",
    "e": "both sides are fenced, so there are no new revisions to compact",
    "f": "replication has stopped",
    "g": "the process is still running, so this is the same as a second process",
}
EVENTS = {
    "killed with -9": events.killed,
    "stopped": events.stopped,
    "disk full for seconds": events.disk_full,
    "--from another id": events.another_cluster,
    "--from an equal id": events.the_same_id,
    "--from unreachable": events.unreachable_address,
    "address is rerouted": events.address_rerouted,
    "a second process": events.second_process,
    "source restarts": events.source_restarts,
    "compacted too far": events.compacted,
    "clock jumps by a day": events.clock_jumps,
    "the same command again": events.repeat_command,
}


def rows() -> Iterator[list[str]]:
    return ([cell.strip() for cell in line.split("|")] for line in TABLE.strip("\n").splitlines())


def cells() -> list[Any]:
    """Return the (state, event, resulting state) cases, grouped by state so that tests can reuse a migration.

    CI runs every third diagonal, which covers each state and each event. The release check runs the other cases.
    """
    (_, *states), *lines = rows()
    return [
        pytest.param(state, line[0], line[column], marks=[pytest.mark.release] if (row - column - 1) % 3 else [])
        for column, state in enumerate(states, start=1)
        for row, line in enumerate(lines)
        if line[column] not in CANNOT
    ]


@pytest.fixture(scope="module")
def bystanders(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Bystanders]:
    servers = Bystanders(tmp_path_factory.mktemp("bystanders"))
    yield servers
    servers.close()


@pytest.fixture(scope="module")
def life(tmp_path_factory: pytest.TempPathFactory) -> Iterator[MigrationLifecycle]:
    found = MigrationLifecycle(tmp_path_factory.mktemp("life"))
    yield found
    found.close()


@pytest.mark.all
@pytest.mark.parametrize(("state", "event", "after"), cells())
def test_each_event_causes_the_expected_transition_in_each_migration_state(
    life: MigrationLifecycle, bystanders: Bystanders, state: str, event: str, after: str
) -> None:
    try:
        life.reach(state)
        with life.ledger.refused_at(*closed(state, after)):
            EVENTS[event](life, bystanders)
        life.check(after)
        bystanders.check()
    except BaseException:
        life.state = ""  # the next test starts a new migration
        raise


def closed(*states: str) -> set[str]:
    """Return the sides that must reject writes in all of these states."""
    return {"source", "mirror"} - {RULES[state].writable for state in states}


def test_transition_table_covers_all_states_and_events() -> None:
    (_, *states), *lines = rows()
    assert set(states) == set(RULES)
    assert [line[0] for line in lines] == list(EVENTS)


def test_transition_tests_that_run_by_default_cover_every_migration_state_and_event() -> None:
    states, played, _ = zip(*(cell.values for cell in cells() if not cell.marks), strict=True)
    assert (set(states), set(played)) == (set(RULES), set(EVENTS))
