"""Holds a member's Raft engine and current leader."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from pyetcd.consensus.raft.engine import Engine


class EngineSwitch(NamedTuple):
    """A pending replacement of the Raft engine.

    ``make`` builds the new engine from the current engine. ``done`` is called once the new engine is in use.
    """

    make: Callable[[Engine], Engine]
    done: Callable[[], object]


class Consensus:
    """Holds a member's Raft engine and the ID of the leader that the member currently knows.

    The engine is replaced when a single node becomes a multi-node cluster. Code that uses the engine must therefore
    keep a reference to this object, not to the engine.

    Attributes:
        engine: The current engine.
        leader: The ID of the current leader, or 0 if there is no leader.
        vote: The ID of the member that this member voted for in the current term, if known.
        pending_switch: A pending request to replace the engine, or None. The member replaces the engine once all
            earlier proposals have been applied.
    """

    __slots__ = ("engine", "leader", "pending_switch", "vote")

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self.leader = 0
        self.vote = 0
        self.pending_switch: EngineSwitch | None = None

    def replace_engine(self, switch: EngineSwitch) -> None:
        """Build the new Raft engine that ``switch`` describes, and use it instead of the current engine."""
        self.pending_switch = None
        self.engine = switch.make(self.engine)
