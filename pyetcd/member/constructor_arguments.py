"""The dependencies of a member: its state, its WAL, its limits and its event callbacks."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Protocol

from pyetcd.base.event_loop_interface import EventLoop, WaitingCall
from pyetcd.base.log_interface import NO_LOG, LineLog
from pyetcd.consensus.raft.ready import Ready
from pyetcd.errors import EtcdError
from pyetcd.state.apply.state_machine import StateMachine
from pyetcd.state.mvcc.backend import Backend
from pyetcd.state.mvcc.compaction import Compaction
from pyetcd.state.watch.hub import WatchHub


class CompactionQueue(Protocol):
    """A queue of compactions whose old revisions still have to be removed in the background."""

    def add(self, compaction: Compaction) -> None: ...


@dataclass(frozen=True, slots=True)
class State:
    """A bundle of a member's state machine, backend, watch hub and compaction queue."""

    machine: StateMachine
    backend: Backend
    hub: WatchHub
    compactions: CompactionQueue


class Wal(Protocol):
    """The WAL interface that the member needs."""

    def save(self, ready: Ready, done: Callable[[BaseException | None], object]) -> bool:
        """Write the entries and the hard state of a Ready batch to the WAL, and sync them if the batch requires it.

        The result is True if the caller does not have to wait for the disk. The callback ``done`` is not called in that
        case. If the result is False, ``done`` is called later on the event loop, and receives None on success or the
        error on failure.
        """


@dataclass(frozen=True, slots=True)
class Limits:
    """The limits of one member. All times are in seconds.

    Attributes:
        request_timeout: The maximum time from a proposal to its response.
        max_request_bytes: The maximum size of one entry's payload.
        warning_apply_duration: The time after which applying an entry is reported as slow.
        election_timeout: The minimum time without messages from the leader before an election starts.
    """

    request_timeout: float = 7.0
    max_request_bytes: int = 1572864
    warning_apply_duration: float = 0.1
    election_timeout: float = 1.0


@dataclass(frozen=True, slots=True)
class MemberCallbacks:
    """The callbacks through which a member reports to its server.

    Attributes:
        crash: Called with an unexpected exception, after which the member's in-memory state may be inconsistent.
        committed: Called after a batch of entries is written to the backend, with the index and the term of the batch's
            last entry.
        disk_failed: Called with the error when a single node stops accepting writes.
        no_space: Called when an entry has exceeded the quota, just before the alarm is raised.
        log: Receives log messages about slow responses from other members.
        raft_log: Receives log messages about elections.
    """

    crash: Callable[[BaseException], object]
    committed: Callable[[int, int], object]
    disk_failed: Callable[[EtcdError], object]
    no_space: Callable[[], object] = bool
    log: LineLog = NO_LOG
    raft_log: LineLog = NO_LOG


class Loop(EventLoop, Protocol):
    """The interface of the member's event loop, which logs exceptions from the callbacks that it runs."""

    @property
    def failed(self) -> Callable[[Exception, WaitingCall | None], object]:
        """A function ``failed(exception, call)`` that logs the exception and fails the client request ``call``.

        A callback that serves several requests should catch each request's exception and pass it to ``failed``, so that
        the other requests are still served. A callback that serves only one request can let the exception propagate,
        because the event loop then fails that request.
        """
