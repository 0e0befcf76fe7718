"""A table of every migration state, every event that can occur in it, and the resulting state.

life.RULES defines for each state which one cluster accepts writes, and the role of the other. After each cell, every
acknowledged write exists, and a source that accepts writes has its own users and no alarms. Two unrelated clusters, one
of them with the source's cluster ID, must be unchanged.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from tests.migrate import events
from tests.migrate.lifecycle import RULES, Life
from tests.migrate.unrelated_clusters import Bystanders

TABLE = """
                        | planned   | copying   | failed    | following | cutting over | reversing | done | rolled back
killed with -9          | a         | following | b         | following | following    | reversing | done | rolled back
stopped                 | a         | following | b         | following | following    | reversing | done | rolled back
disk full for seconds   | following | following | following | following | following    | reversing | done | rolled back
--from another id       | c         | following | following | following | following    | reversing | done | rolled back
--from an equal id      | c         | following | following | following | following    | reversing | done | rolled back
--from nobody           | following | following | following | following | following    | reversing | done | rolled back
address leads elsewhere | c         | following | b         | following | following    | reversing | done | rolled back
a second process        | a         | copying   | b         | following | cutting over | reversing | done | rolled back
source gone and back    | following | following | following | following | reversing    | reversing | done | rolled back
compacted too far       | d         | following | d         | following | e            | reversing | f    | rolled back
clock a day on and back | a         | following | b         | following | cutting over | reversing | done | rolled back
the same command again  | planned   | g         | following | g         | reversing    | reversing | done | rolled back
"""
CANNOT = {
    "a": "nothing runs yet",
    "b": "nothing runs any more: the copy has ended with an error",
    "c": "no cluster is known yet: whoever is named first is the source",
    "d": "nothing is mirrored yet",
    "e": "both sides are closed: there is nothing new to compact",
    "f": "nothing is mirrored any more",
    "g": "it runs still: a second process",
}
EVENTS = {
    "killed with -9": events.killed,
    "stopped": events.stopped,
    "disk full for seconds": events.disk_full,
    "--from another id": events.another_cluster,
    "--from an equal id": events.the_same_id,
    "--from nobody": events.nobody_there,
    "address leads elsewhere": events.led_elsewhere,
    "a second process": events.second_process,
    "source gone and back": events.source_gone,
    "compacted too far": events.compacted,
    "clock a day on and back": events.clock_jumps,
    "the same command again": events.again,
}


def rows() -> Iterator[list[str]]:
    return ([cell.strip() for cell in line.split("|")] for line in TABLE.strip("\n").splitlines())


def cells() -> list[Any]:
    """(state, event, state afterwards), column by column: a migration is used as long as it is in the right state.

    ``make test`` runs every seventh diagonal, which has each state and each event.  ``make test-all`` runs all.
    """
    (_, *states), *lines = rows()
    return [
        pytest.param(state, line[0], line[column], marks=[pytest.mark.all] if (row - column - 1) % 7 else [])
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
def life(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Life]:
    found = Life(tmp_path_factory.mktemp("life"))
    yield found
    found.close()


@pytest.mark.parametrize(("state", "event", "after"), cells())
def test_event_leads_to_expected_state(life: Life, bystanders: Bystanders, state: str, event: str, after: str) -> None:
    try:
        life.reach(state)
        with life.ledger.refused_at(*closed(state, after)):
            EVENTS[event](life, bystanders)
        life.check(after)
        bystanders.check()
    except BaseException:
        life.state = ""  # the next one begins anew
        raise


def closed(*states: str) -> set[str]:
    """Return the sides that take no writes in any of these states."""
    return {"source", "mirror"} - {RULES[state].writable for state in states}


def test_transition_table_covers_all_states_and_events() -> None:
    (_, *states), *lines = rows()
    assert set(states) == set(RULES)
    assert [line[0] for line in lines] == list(EVENTS)
    assert all(len(line) == len(states) + 1 and set(line[1:]) <= {*RULES, *CANNOT} for line in lines)


def test_default_run_covers_each_state_and_each_event() -> None:
    states, played, _ = zip(*(cell.values for cell in cells() if not cell.marks), strict=True)
    assert (set(states), set(played)) == (set(RULES), set(EVENTS))
