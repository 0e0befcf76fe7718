"""The phases of a member, the events that change the phase, and the requests that each phase accepts.

    Phase                            Event           Next phase
    ELECTING                         leader found    SERVING
    SERVING                          fell behind     OVERLOADED
    OVERLOADED                       caught up       SERVING
    SERVING, OVERLOADED              leader lost     ELECTING
    ELECTING, SERVING, OVERLOADED    disk failed     READ_ONLY
    READ_ONLY                        disk recovered  SERVING
    any                              stopped         STOPPING

SERVING means that the cluster has a leader. Both the leader and its followers are in this phase.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum
from typing import Final

from pyetcd.errors import EtcdError, NoLeader, Stopped, TooManyRequests


class Phase(Enum):
    ELECTING = "electing"  # there is no leader, so proposals and linearizable reads wait
    SERVING = "serving"
    OVERLOADED = "overloaded"  # too many committed entries wait to be applied
    READ_ONLY = "read only"  # writes to the disk have failed, but reads continue
    STOPPING = "stopping"  # in-flight proposals finish, and reads continue


class Event(Enum):
    LEADER_FOUND = "leader found"
    LEADER_LOST = "leader lost"
    FELL_BEHIND = "fell behind"
    CAUGHT_UP = "caught up"
    DISK_FAILED = "disk failed"
    DISK_RECOVERED = "disk recovered"
    STOPPED = "stopped"


TRANSITIONS: Final[dict[tuple[Phase, Event], Phase]] = {
    (Phase.ELECTING, Event.LEADER_FOUND): Phase.SERVING,
    (Phase.SERVING, Event.LEADER_LOST): Phase.ELECTING,
    (Phase.SERVING, Event.FELL_BEHIND): Phase.OVERLOADED,
    (Phase.OVERLOADED, Event.CAUGHT_UP): Phase.SERVING,
    (Phase.OVERLOADED, Event.LEADER_LOST): Phase.ELECTING,
    (Phase.ELECTING, Event.DISK_FAILED): Phase.READ_ONLY,
    (Phase.SERVING, Event.DISK_FAILED): Phase.READ_ONLY,
    (Phase.OVERLOADED, Event.DISK_FAILED): Phase.READ_ONLY,
    (Phase.READ_ONLY, Event.DISK_RECOVERED): Phase.SERVING,
    **{(phase, Event.STOPPED): Phase.STOPPING for phase in Phase},
}
"""Maps a phase and an event to the next phase. Any other combination leaves the phase unchanged."""


class Availability:
    """Tracks a member's phase and whether the member accepts requests.

    Attributes:
        proposal_error: The error with which proposals are currently rejected, or None if they are accepted.
        failure: The disk failure from which the member has not recovered, if any.
    """

    __slots__ = ("_on_failure", "failure", "phase", "proposal_error")

    def __init__(self, on_failure: Callable[[EtcdError], object]) -> None:
        """Start in the ELECTING phase. ``on_failure`` is called when the disk begins to fail."""
        self._on_failure = on_failure
        self.phase = Phase.ELECTING
        self.proposal_error: EtcdError | None = None
        self.failure: EtcdError | None = None

    def transition(self, event: Event) -> None:
        """Change the member's phase in response to ``event``, as the TRANSITIONS table specifies.

        The phase stays the same if the table has no entry for the event.
        """
        self.phase = TRANSITIONS.get((self.phase, event), self.phase)
        self.proposal_error = self._proposal_error()

    def disk_failed(self, failure: EtcdError) -> None:
        """Reject all writes with ``failure`` until ``disk_recovered`` is called."""
        first, self.failure = self.failure is None, failure
        self.transition(Event.DISK_FAILED)
        if first:
            self._on_failure(failure)

    def disk_recovered(self) -> None:
        self.failure = None
        self.transition(Event.DISK_RECOVERED)

    @property
    def read_error(self) -> EtcdError | None:
        """The error for a linearizable read on a single node: NoLeader during an election, and otherwise None."""
        return NoLeader() if self.phase is Phase.ELECTING else None

    def _proposal_error(self) -> EtcdError | None:
        match self.phase:
            case Phase.ELECTING | Phase.SERVING:
                return None
            case Phase.OVERLOADED:
                return TooManyRequests()
            case Phase.READ_ONLY:
                return self.failure
            case Phase.STOPPING:
                return Stopped()
