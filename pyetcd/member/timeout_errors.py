"""Chooses the error for a proposal that was not applied in time.

See docs/protocol/errors.md#texts-of-time-outs.
"""

from __future__ import annotations

from collections.abc import Collection

from pyetcd.errors import ConnectionLost, EtcdError, LeaderFailed, Timeout
from pyetcd.state.cluster.quorum import ActiveFor


class TimeoutErrors:
    """Chooses the error for a timed-out proposal, based on the last election and on peer connectivity.

    ``election_timeout`` is in seconds.
    """

    def __init__(self, own_id: int, election_timeout: float) -> None:
        self._own_id = own_id
        self._window = 2 * election_timeout
        self._elected_at: float | None = None

    def elected(self, now: float) -> None:
        """Record that this member has become the leader."""
        self._elected_at = now

    def choose_error(
        self, start_time: float, now: float, leader: int, members: Collection[int], active_for: ActiveFor
    ) -> EtcdError:
        """Return the error for a proposal that was made at ``start_time`` and times out at ``now``.

        The error names the likely cause:

        - LeaderFailed: The proposal was made shortly before this member was elected.
        - ConnectionLost: A connection was down while the proposal was waiting. On a follower, this means the connection
          to the leader. On the leader, it means that fewer than a quorum of the members stayed connected.
        - Timeout: All other cases.

        ``active_for(id)`` returns the number of seconds for which the member ``id`` has been reachable.
        """
        if self._elected_at is not None and self._elected_at - self._window < start_time < self._elected_at:
            return LeaderFailed()
        if leader == self._own_id:
            connected = sum(id == leader or active_for(id) > now - start_time for id in members)
            return Timeout() if connected > len(members) // 2 else ConnectionLost()
        return Timeout() if not leader or active_for(leader) > now - start_time else ConnectionLost()
