"""The parts of a member: a state, a write-ahead log, limits, and the events it reports."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Protocol

from pyetcd.consensus.raft.ready import Ready
from pyetcd.errors import EtcdError
from pyetcd.line_log import NO_LOG, LineLog
from pyetcd.state.apply.state_machine import StateMachine
from pyetcd.state.mvcc.backend import Backend
from pyetcd.state.mvcc.compaction import Compaction
from pyetcd.state.watch.hub import WatchHub


class CompactionQueue(Protocol):
    """The place where compactions that an entry has started wait for their background pass."""

    def add(self, compaction: Compaction) -> None: ...


@dataclass(frozen=True, slots=True)
class State:
    """The state that committed entries change, with the places for its changes and compactions."""

    machine: StateMachine
    backend: Backend
    hub: WatchHub
    compactions: CompactionQueue


class Wal(Protocol):
    """The write-ahead log as the member uses it."""

    def save(self, ready: Ready, done: Callable[[BaseException | None], object]) -> bool:
        """Write entries and hard state of ``ready``, synced when it says so.

        Returns True when that is done.  Otherwise ``done`` runs on the loop when it is, or with why it never will be.
        """


@dataclass(frozen=True, slots=True)
class Limits:
    """The limits of one member; times in seconds.

    request_timeout         from a proposal to its answer
    max_request_bytes       size of one log payload
    warning_apply_duration  for one entry, until it counts as slow
    election_timeout        until a silent leader is given up, at the least
    """

    request_timeout: float = 7.0
    max_request_bytes: int = 1572864
    warning_apply_duration: float = 0.1
    election_timeout: float = 1.0


@dataclass(frozen=True, slots=True)
class Events:
    """Functions by which a member reports to the process around it.

    crash        takes an error that was not foreseen; the state may be half changed
    committed    takes index and term of each batch once it is in the backend
    disk_failed  takes, once, the reason why no more writes are taken
    no_space     an entry was stored above the quota, and the alarm is about to be raised
    log          takes lines about slow answers of other members
    raft_log     takes lines about elections
    """

    crash: Callable[[BaseException], object]
    committed: Callable[[int, int], object]
    disk_failed: Callable[[EtcdError], object]
    no_space: Callable[[], object] = bool
    log: LineLog = NO_LOG
    raft_log: LineLog = NO_LOG
