"""Every lease state is tested with every input. The state diagram is in pyetcd/state/lease/lease.py."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pyetcd.errors import LeaseExists, LeaseNotFound, NotPrimaryLessor
from pyetcd.state.lease.lease import LeaseState
from pyetcd.state.lease.lessor import Lessor
from pyetcd.state.mvcc.memory_backend import MemoryBackend

PAUSED, RUNNING, EXPIRED, GONE = LeaseState.PAUSED, LeaseState.RUNNING, LeaseState.EXPIRED, LeaseState.GONE
ID, TTL, NOW = 7, 10, 100.0


def lessor_in(state: LeaseState) -> Lessor:
    """Return a lessor in which the lease is in ``state`` at time NOW.

    The lessor is primary unless the lease is paused.
    """
    lessor = Lessor(MemoryBackend(), min_ttl=2)
    if state is not PAUSED:
        lessor.promote(0.0, 0.0)
    if state is not GONE:
        lessor.grant(ID, TTL, NOW - TTL - 1 if state is EXPIRED else NOW)
        lessor.attach(ID, b"k")
    assert lessor.state(ID, NOW) is state
    return lessor


INPUTS: dict[str, Callable[[Lessor], object]] = {
    "grant": lambda lessor: lessor.grant(ID, TTL, NOW),
    "revoke": lambda lessor: lessor.revoke(ID),
    "renew": lambda lessor: lessor.renew(ID, NOW),
    "attach": lambda lessor: lessor.attach(ID, b"other"),
    "detach": lambda lessor: lessor.detach(ID, b"k"),
    "checkpoint": lambda lessor: lessor.checkpoint(ID, 5, NOW),
    "promote": lambda lessor: lessor.promote(NOW, 1.0),
    "demote": lambda lessor: lessor.demote(),
    "time": lambda lessor: None,
    "time_to_live": lambda lessor: lessor.time_to_live(ID, NOW),
    "expired": lambda lessor: lessor.expired(NOW),
    "leases": lambda lessor: lessor.leases(NOW),
}

# Maps (state, input) to (result or exception, next state). The input "time" advances the clock past the TTL.
TABLE: dict[tuple[LeaseState, str], tuple[object, LeaseState]] = {
    (PAUSED, "grant"): (LeaseExists, PAUSED),
    (PAUSED, "revoke"): ([b"k"], GONE),
    (PAUSED, "renew"): (NotPrimaryLessor, PAUSED),
    (PAUSED, "attach"): (None, PAUSED),
    (PAUSED, "detach"): (None, PAUSED),
    (PAUSED, "checkpoint"): (None, PAUSED),
    (PAUSED, "promote"): (None, RUNNING),
    (PAUSED, "demote"): (None, PAUSED),
    (PAUSED, "time"): (None, PAUSED),
    (PAUSED, "time_to_live"): (NotPrimaryLessor, PAUSED),
    (PAUSED, "expired"): ([], PAUSED),
    (PAUSED, "leases"): ([ID], PAUSED),
    (RUNNING, "grant"): (LeaseExists, RUNNING),
    (RUNNING, "revoke"): ([b"k"], GONE),
    (RUNNING, "renew"): (TTL, RUNNING),
    (RUNNING, "attach"): (None, RUNNING),
    (RUNNING, "detach"): (None, RUNNING),
    (RUNNING, "checkpoint"): (None, RUNNING),
    (RUNNING, "promote"): (None, RUNNING),
    (RUNNING, "demote"): (None, PAUSED),
    (RUNNING, "time"): (None, EXPIRED),
    (RUNNING, "time_to_live"): ((TTL, TTL - 1, [b"k"]), RUNNING),
    (RUNNING, "expired"): ([], RUNNING),
    (RUNNING, "leases"): ([ID], RUNNING),
    (EXPIRED, "grant"): (LeaseExists, EXPIRED),
    (EXPIRED, "revoke"): ([b"k"], GONE),
    (EXPIRED, "renew"): (0, EXPIRED),
    (EXPIRED, "attach"): (None, EXPIRED),
    (EXPIRED, "detach"): (None, EXPIRED),
    (EXPIRED, "checkpoint"): (None, EXPIRED),
    (EXPIRED, "promote"): (None, RUNNING),
    (EXPIRED, "demote"): (None, PAUSED),
    (EXPIRED, "time"): (None, EXPIRED),
    (EXPIRED, "time_to_live"): ((TTL, -1, [b"k"]), EXPIRED),
    (EXPIRED, "expired"): ([ID], EXPIRED),
    (EXPIRED, "leases"): ([ID], EXPIRED),
    (GONE, "grant"): (TTL, RUNNING),
    (GONE, "revoke"): (LeaseNotFound, GONE),
    (GONE, "renew"): (None, GONE),
    (GONE, "attach"): (LeaseNotFound, GONE),
    (GONE, "detach"): (None, GONE),
    (GONE, "checkpoint"): (None, GONE),
    (GONE, "promote"): (None, GONE),
    (GONE, "demote"): (None, GONE),
    (GONE, "time"): (None, GONE),
    (GONE, "time_to_live"): (None, GONE),
    (GONE, "expired"): ([], GONE),
    (GONE, "leases"): ([], GONE),
}


def test_transition_table_covers_every_state_and_input() -> None:
    assert set(TABLE) == {(state, name) for state in LeaseState for name in INPUTS}


@pytest.mark.parametrize(("state", "name"), TABLE, ids=lambda part: getattr(part, "value", part))
def test_each_operation_in_each_lease_state_gives_the_expected_result_and_next_state(
    state: LeaseState, name: str
) -> None:
    answer, after = TABLE[state, name]
    lessor = lessor_in(state)
    if isinstance(answer, type):
        with pytest.raises(answer):
            INPUTS[name](lessor)
    else:
        assert INPUTS[name](lessor) == answer
    lessor.check()
    assert lessor.state(ID, NOW + TTL if name == "time" else NOW) is after
