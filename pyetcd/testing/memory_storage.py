"""In-memory storage that keeps a member's data across restarts, as a disk would."""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.consensus.raft.ready import Ready
from pyetcd.consensus.raft.wal_records import ConfState, Entry, HardState
from pyetcd.member.applier import CONSISTENT_INDEX
from pyetcd.operations.config.config import Config
from pyetcd.operations.logs.logger import Logger
from pyetcd.server.bootstrap import LoadedState, init_auth_revision, initial_members, load_state
from pyetcd.server.memory_storage import MemoryState, MemoryStorage, MemoryWal, NoCheckpoints
from pyetcd.server.peers.raft_engine_selection import bootstrap_engine, load_engine
from pyetcd.server.twisted_event_loop import ServerLoop
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.storage.worker_thread import DoneCallback


class RetainedWal(MemoryWal):
    """An in-memory WAL that keeps what a restart needs.

    A restart needs the Raft hard state and the entries that might not have been applied yet.
    """

    def __init__(self) -> None:
        super().__init__()
        self.hard_state = HardState()
        self.entries: list[Entry] = []

    def save(self, ready: Ready, done: DoneCallback) -> bool:
        """Append entries. Entries from a new leader replace conflicting entries from an earlier leader."""
        if ready.entries:
            first = ready.entries[0].index
            self.entries = [entry for entry in self.entries if entry.index < first] + ready.entries
        self.hard_state = ready.hard_state or self.hard_state
        return super().save(ready, done)

    def discard_applied(self, applied: int) -> None:
        """Discard the entries up to and including the index ``applied``. Their changes are already in the database."""
        self.entries = [entry for entry in self.entries if entry.index > applied]


class TrimmingCheckpoints(NoCheckpoints):
    """A checkpoint handler that discards applied entries from the in-memory WAL, so that the WAL stays short."""

    def __init__(self, wal: RetainedWal) -> None:
        super().__init__()
        self._wal = wal

    def applied(self, index: int, term: int, members: Callable[[], ConfState]) -> None:
        self._wal.discard_applied(index)


class MemoryDisk:
    """The simulated disk of one member, which holds the member's WAL and database in memory.

    To use the disk, pass its ``load`` method as the ``load`` argument when building the server.
    """

    def __init__(self) -> None:
        self.wal = RetainedWal()
        self.state = MemoryState()
        self._identity: tuple[int, int] | None = None

    def load(self, config: Config, log: Logger, loop: ServerLoop) -> LoadedState:
        """Return the state with which the member starts.

        The first call bootstraps a new member. Later calls restore the member from the in-memory WAL and database.

        Raises ConfigError if ``--initial-cluster`` is invalid or does not match the member's name and peer URLs. Also
        raises ConfigError if the cluster has several members and the Raft extension is missing or outdated.
        """
        storage = self._storage(loop.soon)
        if self._identity is None:
            own_id, cluster_id, members = initial_members(config)
            self._identity = own_id, cluster_id
            init_auth_revision(self.state)
            return load_state(
                config, own_id, cluster_id, storage, bootstrap_engine(config, own_id, members), is_new=True
            )
        own_id, cluster_id = self._identity
        applied = int.from_bytes(self.state.get(Bucket.META, CONSISTENT_INDEX) or b"", "big")
        self.wal.discard_applied(applied)
        engine = load_engine(config, own_id, self.wal.hard_state, self.wal.entries, applied, self.state)
        return load_state(config, own_id, cluster_id, storage, engine, is_new=False)

    def _storage(self, soon: Callable[..., object]) -> MemoryStorage:
        storage = MemoryStorage(soon)
        storage.wal, storage.backend = self.wal, self.state
        storage.checkpoints = TrimmingCheckpoints(self.wal)
        return storage
