"""The timeout error depends on the leader and on how long this member has been connected to its peers."""

from __future__ import annotations

import pytest

from pyetcd.errors import ConnectionLost, LeaderFailed, Timeout
from pyetcd.member.timeout_errors import TimeoutErrors

OWN, MEMBERS, NOW = 1, (1, 2, 3), 100.0


@pytest.mark.parametrize(
    ("elected", "began", "leader", "active_for", "expected"),
    [
        (94.0, 93.0, OWN, {2: 50.0, 3: 50.0}, LeaderFailed),
        (94.0, 91.0, OWN, {2: 50.0, 3: 50.0}, Timeout),
        (94.0, 95.0, OWN, {2: 50.0}, Timeout),
        (94.0, 95.0, OWN, {2: 1.0}, ConnectionLost),
        (94.0, 93.0, 2, {}, LeaderFailed),
        (None, 93.0, 2, {2: 8.0}, Timeout),
        (None, 93.0, 2, {2: 6.0, 3: 8.0}, ConnectionLost),
        (None, 93.0, 0, {}, Timeout),
    ],
)
def test_timeout_error_blames_a_recent_leader_change_or_a_lost_peer_connection(
    elected: float | None, began: float, leader: int, active_for: dict[int, float], expected: type
) -> None:
    """The error is a plain timeout if neither cause applies."""
    lateness = TimeoutErrors(OWN, election_timeout=1.0)
    if elected is not None:
        lateness.elected(elected)
    assert type(lateness.choose_error(began, NOW, leader, MEMBERS, lambda id: active_for.get(id, 0.0))) is expected
