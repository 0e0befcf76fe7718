"""The recorded lease and lock requests of one test round. All times are in seconds on a monotonic clock."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple


class Action(StrEnum):
    """The kind of a lease or lock request.

    The leader responds to RENEW and TIME_TO_LIVE from its own memory.  All other requests need a quorum.
    """

    GRANT = "grant"
    RENEW = "renew"
    TIME_TO_LIVE = "time_to_live"
    REVOKE = "revoke"
    ATTACH = "attach"
    """A put of a key with the lease."""
    LOCK = "lock"
    READ = "read"
    """A linearizable read of the attached key."""
    POLL = "poll"
    """A READ while the cluster has a healthy quorum and no client renews the lease."""


@dataclass(frozen=True, slots=True)
class LeaseCall:
    """One recorded lease or lock request, with its timing and its result.

    Attributes:
        member: Name of the member that received the request.
        exists: Whether the lease existed according to the response, or None if the outcome is unknown.
        ttl: The TTL in the response to a grant or a renewal.
        term: The Raft term in the response header, or 0 if there was no header.
        revision: The revision in the response header, or 0 if there was no header.
        lock: Name of the lock that the request acquired.
    """

    lease: int
    action: Action
    member: str
    start: float
    end: float
    exists: bool | None
    ttl: int = 0
    term: int = 0
    revision: int = 0
    lock: str = ""


class Pause(NamedTuple):
    """An interval in which the process of a member was stopped with SIGSTOP."""

    member: str
    start: float
    end: float


@dataclass
class LeaseHistory:
    """The recorded requests and member pauses of one test round, which are checked against the lease guarantees.

    Attributes:
        max_delay: The longest scheduling delay that the test measured during the round, in seconds.
        election_seconds: The election timeout of the cluster.
    """

    calls: list[LeaseCall] = field(default_factory=list)
    pauses: list[Pause] = field(default_factory=list)
    max_delay: float = 0.0
    election_seconds: float = 1.0
