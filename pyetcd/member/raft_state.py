"""Holds a member's Raft engine and current leader."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from pyetcd.consensus.raft.engine import Engine


class Successor(NamedTuple):
    """A pending replacement of the Raft engine.

    ``make`` builds the new engine from the current engine. ``done`` is called once the new engine is in use.
    """

    make: Callable[[Engine], Engine]
    done: Callable[[], object]


class Consensus:
    """Holds a member's Raft engine and the ID of the leader that the member currently knows.

    The parts of the member refer to this object instead of the engine, because the engine can be replaced.

    Attributes:
        engine: The current engine. It is replaced when a single node becomes a multi-node cluster.
        leader: The ID of the current leader, or 0 if there is no leader.
        vote: The ID of the member that this member voted for in the current term, if known.
        successor: The pending replacement of the engine, or None. The replacement waits until all earlier proposals
            have been applied.
    """

    __slots__ = ("engine", "leader", "successor", "vote")

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self.leader = 0
        self.vote = 0
        self.successor: Successor | None = None

    def succeed(self, successor: Successor) -> None:
        """Replace the current Raft engine with a new engine, which the factory ``successor.make`` builds."""
        self.successor = None
        self.engine = successor.make(self.engine)
