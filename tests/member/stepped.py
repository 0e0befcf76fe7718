"""A member that runs only when the test steps it. The event loop, the in-memory WAL and the clock are all simulated."""

from __future__ import annotations

import heapq
import json
from collections import deque
from collections.abc import Callable, Iterator
from itertools import count
from typing import Any

from pyetcd.consensus.raft.conf_change import bootstrap_entries
from pyetcd.consensus.raft.ready import Ready
from pyetcd.consensus.raft.single_node_engine import SingleNodeEngine
from pyetcd.consensus.raft.wal_records import Entry, HardState
from pyetcd.member.applier import CONSISTENT_INDEX
from pyetcd.member.compactor import Compactor
from pyetcd.member.constructor_arguments import Limits, MemberCallbacks, State
from pyetcd.member.lifecycle import Phase
from pyetcd.member.member import Member
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.mvcc.backend import Backend, Bucket
from pyetcd.state.mvcc.memory_backend import MemoryBackend
from pyetcd.state.mvcc.store import Store
from tests.simulation.machine import load_machine

MEMBER_ID = 0x1234
CONTEXT = json.dumps({"id": MEMBER_ID, "peerURLs": ["http://localhost:2380"], "name": "m"}).encode()


class SteppedLoop:
    """A simulated event loop. ``run`` runs all actions that are due, and ``advance`` advances the clock."""

    def __init__(self, now: Callable[[], float] | None = None) -> None:
        self.time = 1000.0
        self.cost_of_now = 0.0  # the seconds by which each clock read advances the time
        self.now = now or self._look
        self.turns: deque[Callable[[], object]] = deque()
        self.timers: list[tuple[float, int, list[Callable[[], object]]]] = []
        self._number = count()

    def _look(self) -> float:
        self.time += self.cost_of_now
        return self.time

    def soon(self, action: Callable[[], object]) -> None:
        self.turns.append(action)

    def failed(self, error: Exception, _call: object) -> None:
        """Raise the error, because any failure in these tests is a bug."""
        raise error

    def later(self, seconds: float, action: Callable[[], object]) -> Callable[[], None]:
        cell = [action]
        heapq.heappush(self.timers, (self.time + seconds, next(self._number), cell))
        return cell.clear

    def run(self) -> None:
        while self.turns:
            self.turns.popleft()()

    def advance(self, seconds: float) -> None:
        end = self.time + seconds
        self.run()
        while self.timers and self.timers[0][0] <= end:
            due, _, cell = heapq.heappop(self.timers)
            self.time = max(self.time, due)  # the timer is late if the clock was advanced without running timers
            for action in list(cell):
                action()
            self.run()
        self.time = end


def ignore(*_: object) -> None:
    """Ignore a notification to the server process."""


class SteppedWal:
    """An in-memory WAL whose writes finish when ``complete`` is called.

    ``entries`` and ``hard_state`` survive a restart.
    """

    def __init__(self) -> None:
        self.entries: list[Entry] = []
        self.hard_state = HardState()
        self.waiting: deque[tuple[Ready, Callable[[BaseException | None], object]]] = deque()
        self.saves = 0

    def save(self, ready: Ready, done: Callable[[BaseException | None], object]) -> bool:
        self.saves += 1
        self.waiting.append((ready, done))
        return False

    def complete(self, error: BaseException | None = None) -> None:
        ready, done = self.waiting.popleft()
        if error is None:
            # A real WAL stores only bytes, so the link between an entry and its proposal is lost in a restart.
            self.entries += [Entry(*e.row()) for e in ready.entries]
            self.hard_state = ready.hard_state or self.hard_state
        done(error)


class SilentHub:
    """A watch hub that has no watchers."""

    def __init__(self, _store: Store) -> None:
        self.heard: list[tuple[int, int]] = []

    def notify(self, revision: int, changes: object) -> None:
        self.heard.append((revision, len(changes)))  # type: ignore[arg-type]

    def notify_steps(self, revision: int, changes: object) -> Iterator[None]:
        self.notify(revision, changes)
        yield

    def flush(self) -> None:
        pass


class World:
    """One member with a backend and a WAL that survive ``restart``."""

    def __init__(
        self,
        backend: Backend | None = None,
        hub_of: Callable[[Store], Any] = SilentHub,
        now: Callable[[], float] | None = None,
    ) -> None:
        """Create the member. Pass a real clock as ``now`` to replace the simulated clock."""
        self._hub_of = hub_of
        self._now = now
        self.backend: Any = backend or MemoryBackend()
        self.log = SteppedWal()
        self.crashes: list[BaseException] = []
        self.start()

    def start(self) -> None:
        self.loop = SteppedLoop(self._now)
        machine = load_machine(self.backend)
        self.hub: Any = self._hub_of(machine.store)
        self.compactor = Compactor(self.backend, self.loop, 0.01)
        self.member = Member(
            State(machine, self.backend, self.hub, self.compactor),
            self._engine(),
            self.log,
            self.loop,
            count(1),
            Limits(),
            MemberCallbacks(crash=self.crashes.append, committed=ignore, disk_failed=ignore),
        )

    def _engine(self) -> SingleNodeEngine:
        if not self.log.entries:
            return SingleNodeEngine.bootstrap(MEMBER_ID, bootstrap_entries([(MEMBER_ID, CONTEXT)]))
        applied = int.from_bytes(self.backend.get(Bucket.META, CONSISTENT_INDEX) or b"", "big")
        return SingleNodeEngine(MEMBER_ID, self.log.hard_state, self.log.entries[applied:], applied)

    def elect(self) -> None:
        """Start the member, and complete WAL writes until the member accepts proposals."""
        self.member.start()
        self.settle()
        assert self.member.availability.phase is Phase.SERVING

    def settle(self) -> None:
        self.loop.run()
        while self.log.waiting:
            self.log.complete()
            self.loop.run()

    def restart(self) -> None:
        """Simulate a crash and a restart. Pending WAL writes and uncommitted backend writes are lost."""
        self.log.waiting.clear()
        self.start()

    def refused(self, key: bytes, value: bytes = b"v") -> object:
        """Return the error of a put that is rejected before it reaches the Raft log.

        The error arrives in a later iteration.
        """
        results = self.put(key, value)
        assert results == []
        self.loop.run()
        (error,) = results
        return error

    def put(self, key: bytes, value: bytes = b"v") -> list[object]:
        """Propose a put. The result is later appended to the returned list."""
        request = rpc.PutRequest(key=key, value=value)
        results: list[object] = []
        self.member.propose("put", request.SerializeToString(), request, results.append)
        return results
