"""A simulated member with its own disk.

The member runs the server's code from the WAL up to the RPC services, without sockets or threads.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from functools import partial
from pathlib import Path
from random import Random
from typing import Any

from pyetcd.api.rpc.auth import AuthService
from pyetcd.api.rpc.authorization import Guard
from pyetcd.api.rpc.kv import KVService
from pyetcd.api.rpc.lease import LeaseService
from pyetcd.api.rpc.maintenance import MaintenanceService
from pyetcd.api.rpc.password_worker import PasswordWorker
from pyetcd.api.rpc.watch import WatchService
from pyetcd.base.log_interface import NO_LOG
from pyetcd.consensus.raft import Engine, Entry, HardState, Ready
from pyetcd.errors import DiskFailure, EtcdError
from pyetcd.member.applier import CONSISTENT_INDEX
from pyetcd.member.compactor import Compactor
from pyetcd.member.constructor_arguments import Limits, MemberCallbacks, State
from pyetcd.member.member import Member
from pyetcd.member.proposal import Result
from pyetcd.member.request_id import request_ids
from pyetcd.operations.config.config import build_config
from pyetcd.operations.config.raw_flag_values import Settings
from pyetcd.pb import membership_pb2 as membership
from pyetcd.pb import metadata_pb2 as metadata
from pyetcd.server.bootstrap import init_auth_revision
from pyetcd.server.peers.leadership_transfer import LeadershipTransfer
from pyetcd.server.peers.raft_engine_selection import bootstrap_engine, load_engine
from pyetcd.state.auth.tokens import SimpleTokens
from pyetcd.state.cluster.membership import MemberInfo
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.memory_backend import MemoryBackend
from pyetcd.state.watch.hub import WatchHub
from pyetcd.storage.checkpoint import Checkpointer
from pyetcd.storage.recovery import recover
from pyetcd.storage.wal import WriteAheadLog, create_wal
from pyetcd.storage.wal_reader import WalContents, read_wal
from pyetcd.transport.http2.grpc_method import Method
from tests.simulation.clock import Clock, Killed, Worker
from tests.simulation.database import Database
from tests.simulation.history import History
from tests.simulation.machine import CLUSTER_ID, load_machine
from tests.simulation.process import Process
from tests.simulation.recovery_probe import schedule_probe
from tests.simulation.slow_applies import SlowApplies
from tests.simulation.thresholds import Tuning
from tests.state.mvcc.tight_cache import MARGINS, tight_limit

PROGRESS_SECONDS = 0.7
RETRY_SECONDS = 0.05
NO_DISK_USAGE: Any = None  # Only snapshot and size requests use the disk usage, and the simulation sends neither.


class ObservedWal:
    """Wraps the WAL, and reports every write to the History."""

    def __init__(self, wal: WriteAheadLog, node: Node) -> None:
        self.wal = wal
        self.node = node

    def save(self, ready: Ready, done: Callable[[BaseException | None], object]) -> bool:
        self.node.history.logged(self.node, ready)
        for entry in ready.entries:
            if entry.type and entry.term > 1:
                self.node.pending_change = entry.index

        def saved(error: BaseException | None) -> None:
            if error is None:
                self.node.history.saved(self.node, ready.entries)
            done(error)

        if len(ready.entries) > 2 and ready.hard_state and ready.hard_state.commit >= ready.entries[0].index:
            schedule_probe(self.node)  # A member that catches up writes entries together with their commit.
        done_now = self.wal.save(ready, saved)
        # The write finished by the loop's time, which is ahead of the shared clock. A crash can still come first.
        if done_now and ready.must_sync:
            self.node.loop.soon(saved, None)
            return False
        return done_now


class CompactorLoop:
    """The compactor's event loop. The compactor polls while a draft exists, which must take simulated time."""

    def __init__(self, node: Node) -> None:
        self._loop, self._store = node.loop, node.store
        self.now, self.later, self.failed = node.loop.now, node.loop.later, node.loop.failed

    def soon(self, action: Callable[[], object]) -> None:
        if self._store.has_draft:
            self.later(RETRY_SECONDS, action)
        else:
            self._loop.soon(action)


class Node(Process):
    """A member, its disk, and the RPC methods that its clients call."""

    checkpoint_interval: float | None = None  # the interval of lease checkpoints, in seconds
    progress_seconds = PROGRESS_SECONDS
    config = build_config(Settings())

    def __init__(self, name: str, id: int, clock: Clock, directory: Path, history: History, tuning: Tuning) -> None:
        super().__init__(name, clock, directory)
        self.id = id
        self.founders = [id]  # the members of a new cluster; empty if this member joins a running cluster
        self.history = history
        self.tuning = tuning
        self.backend = Database(tuning.combined_commits)
        self.accepted: MemoryBackend | None = None  # the state that a restart opens instead of the current state
        self.methods: dict[bytes, Method] = {}  # empty until the member is ready to serve
        self.serving: Callable[[], object] = lambda: None
        self.observer: Callable[[Node], object] = bool  # runs after each event loop iteration
        self._random_bytes = Random(id).randbytes

    def lose_unsynced(self, random: Random | None) -> None:
        self.methods = {}
        self.backend.heal()
        self.backend.crash(random.randint(0, self.backend.unflushed) if random else 0)

    def stop(self) -> None:
        """Flush the database and exit, as a clean shutdown does."""
        self.backend.heal()
        if not self.store.has_draft:
            self.backend.commit()
        self.backend.flush()
        self.crash()

    def open(self) -> None:
        """Open the member as server/bootstrap.py and server/member_builder.py do."""
        loop, backend = self.loop, self.backend
        self._reset_activities()
        applied = int.from_bytes(backend.get(Bucket.META, CONSISTENT_INDEX) or b"", "big")
        if applied == 0:
            init_auth_revision(backend)
        contents, engine = self._read_log(applied)
        self.wal_writer = Worker(loop)
        self.wal = WriteAheadLog.open(
            contents,
            self.wal_writer,
            loop.soon,
            files=self.disk,
            max_files=1,
            segment_size=self.tuning.segment_bytes,
            now=lambda: loop.running.now(),
        )
        self.history.recovered(self, applied, contents)
        tokens = SimpleTokens(0.0, loop.now, self._random_bytes)
        limit = self.tuning.cache_bytes(self.id)
        if self.tuning.cache_rotation and applied % 2:
            with backend.without_read_errors():
                limit = tight_limit(backend, MARGINS[applied % len(MARGINS)])
        machine = load_machine(backend, self.checkpoint_interval, tokens, limit)
        machine.store.values.budget.max_reads = 1 + applied % 4
        machine.membership.single_voter_only = engine.is_single_node
        self.store = store = machine.store
        # Compactions are slow, so that faults can interrupt them.
        self.compactor = compactor = Compactor(
            backend, CompactorLoop(self), 0.03, batch_limit=self.tuning.compaction_batch
        )
        self.member = Member(
            State(machine, backend, WatchHub(store, fragment_limit=self.tuning.fragment_bytes), compactor),
            engine,
            ObservedWal(self.wal, self),
            loop,
            request_ids(self.id, int(self.clock.time * 1000)),
            Limits(),
            MemberCallbacks(crash=self._on_fatal_error, committed=self._applied, disk_failed=lambda error: None),
        )
        compactor.on_error = self.member.background_work_failed
        self.slow_applies = SlowApplies(self.member, loop.spend)
        if store.compaction is not None:
            compactor.add(store.compaction)
        self._open_checkpoints(applied)
        self.leadership_transfer = LeadershipTransfer(self.member, NO_LOG)
        self.history.audit(self)
        self._start_services()
        loop.after_iteration = partial(self.observer, self)

    def _reset_activities(self) -> None:
        """Reset the attributes that the checks and activities.py read."""
        self.observed: tuple[object, ...] = ()
        self.is_installing = self.is_stopping = False
        self.snapshots_in_flight = 0
        self.applied_change = 0  # the index of the last membership change that this process applied
        self.pending_change = 0  # the index of a membership change that is in the log but not applied
        self.loop.lag = self.tuning.iteration_us / 1e6

    def heal(self) -> None:
        """End the faults of the disk, the database and the threads."""
        self.disk.heal()
        self.backend.heal()
        if self.is_up:
            self.slow_applies.seconds = self.background.lag = 0.0
            self.loop.lag = self.tuning.iteration_us / 1e6

    def _on_fatal_error(self, error: BaseException) -> None:
        """Exit after a disk failure. Record any other error as a violation."""
        if isinstance(error, DiskFailure | OSError):
            raise Killed from error
        self.loop.errors.append(error)

    def _read_log(self, applied: int) -> tuple[WalContents, Engine]:
        directory = str(self.disk.directory / "wal")
        if os.path.exists(directory):
            contents = recover(directory, applied, self.disk)
            if not contents.needs_bootstrap:
                return contents, self._next_engine(contents.hard_state, contents.entries, applied, contents.earlier)
        create_wal(
            directory,
            metadata.Metadata(NodeID=self.id, ClusterID=CLUSTER_ID).SerializeToString(),
            self.disk,
            self.tuning.segment_bytes,
        )
        if not self.founders:
            return read_wal(directory), self._next_engine(HardState(), [], 0, [])
        founders = [MemberInfo(id, (f"http://{id}",)) for id in self.founders]
        return read_wal(directory), bootstrap_engine(self.config, self.id, founders, self.chance)

    def _next_engine(self, state: HardState, entries: list[Entry], applied: int, earlier: list[Entry]) -> Engine:
        return load_engine(
            self.config, self.id, state, entries, applied, self.backend, earlier=earlier, chance=self.chance
        )

    def chance(self, limit: int) -> int:
        raise NotImplementedError("a single node needs no random numbers")

    def _open_checkpoints(self, applied: int) -> None:
        self.snap = snap = self.disk.directory / "snap"
        snap.mkdir(exist_ok=True)
        backend: Any = self.backend
        self.background = Worker(self.loop)
        self.checkpoints = Checkpointer(
            self.wal,
            backend,
            self.background,
            str(snap),
            applied=applied,
            on_failure=lambda error: None,
            files=self.disk,
            max_snapshots=2,
            entries=self.tuning.checkpoint_entries,
        )

    def _applied(self, index: int, term: int) -> None:
        self.history.applied(self, index)
        if index >= self.pending_change:
            self.pending_change = 0
        self.checkpoints.applied(index, term, self.member.membership.conf_state)

    def _start_services(self) -> None:
        member = self.member
        # A simulated request names its user, so clients need no auth token.
        self.guard = guard = Guard(member, lambda call: call.user)  # type: ignore[attr-defined]
        services = (
            KVService(member, self.compactor, 128, guard),
            LeaseService(member, guard),
            WatchService(
                member, progress_interval=self.progress_seconds, jitter=lambda: 0.0, permit=guard.watch_denial_reason
            ),
            AuthService(guard, PasswordWorker(self.background, 4, bytes)),
            MaintenanceService(member, NO_DISK_USAGE, quota_bytes=0, guard=guard),
        )
        member.leadership.start_expiry()
        self.start_member()
        self._publish({method.path: method for service in services for method in service.methods()})

    def start_member(self) -> None:
        """Start the member. A single node becomes the leader immediately."""
        self.member.start()

    def _publish(self, methods: dict[bytes, Method]) -> None:
        """Start serving after the member has applied an entry that it proposed itself, as the real server does."""

        def done(result: Result) -> None:
            if self.is_stopping:
                return
            if isinstance(result, DiskFailure):
                raise Killed from result
            if isinstance(result, EtcdError):
                self.loop.later(RETRY_SECONDS, lambda: self._publish(methods))
                return
            self.methods = methods
            self.serving()

        request = membership.ClusterMemberAttrSetRequest(member_ID=self.id)
        self.member.propose("cluster_member_attr_set", request.SerializeToString(), request, done)
