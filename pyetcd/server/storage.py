"""The log and the state of a member: in a data directory, or in memory (memory.py)."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Protocol

from pyetcd.consensus.raft.records import ConfState
from pyetcd.errors import DamagedState, DiskFailure
from pyetcd.histogram import Histogram
from pyetcd.member.parts import Wal
from pyetcd.operations.config.config import Config
from pyetcd.operations.logs import messages
from pyetcd.operations.logs.logger import Logger, Seconds
from pyetcd.server.server_loop import ServerLoop
from pyetcd.state.mvcc.backend import Backend
from pyetcd.storage.checkpoint import ENTRIES, Checkpointer
from pyetcd.storage.directory import DataDirectory
from pyetcd.storage.file_ops import Files
from pyetcd.storage.held import readable
from pyetcd.storage.rocks import RocksBackend
from pyetcd.storage.wal import SLOW_SYNC_SECONDS, WriteAheadLog
from pyetcd.storage.wal_reader import WalContents
from pyetcd.storage.worker import ThreadWorker, Worker

DEFAULT_SNAPSHOT_COUNT = 10_000


class Snapshot(Protocol):
    """The buckets as they were at one moment."""

    @property
    def rows(self) -> Callable[[str], Iterator[tuple[bytes, bytes]]]:
        """The entries of a bucket, ascending."""


class StateBackend(Backend, Protocol):
    """A backend with what quota, Status, metrics, Snapshot and Defragment ask of it."""

    @property
    def commit_timings(self) -> Histogram: ...

    def size(self) -> int:
        """Return the bytes that etcd's database file would take."""

    def size_in_use(self) -> int:
        """Return the bytes of it that would hold data."""

    def snapshot(self) -> Snapshot: ...

    def compact_files(self) -> None:
        """Give free space back; runs on the storage's worker."""


class StorageWal(Wal, Protocol):
    """A write-ahead log that counts."""

    @property
    def bytes_written(self) -> int: ...

    @property
    def sync_timings(self) -> Histogram: ...


class Checkpoints(Protocol):
    """Knows how far the state is in the backend, and has it flushed when the log has become long."""

    @property
    def encoding_timings(self) -> Histogram: ...

    @property
    def saving_timings(self) -> Histogram: ...

    def applied(self, index: int, term: int, members: Callable[[], ConfState]) -> None: ...


class Storage(Protocol):
    """Log and state of one member, open."""

    @property
    def wal(self) -> StorageWal: ...

    @property
    def backend(self) -> StateBackend: ...

    @property
    def background(self) -> Worker:
        """Rewrites the state while the loop goes on."""

    @property
    def checkpoints(self) -> Checkpoints: ...

    def close(self) -> None:
        """Write what waits and let go of everything.  Blocks."""


class DiskStorage:
    """A Storage in the data directory; one thread writes the log, one flushes and rewrites the state."""

    def __init__(
        self,
        config: Config,
        log: Logger,
        loop: ServerLoop,
        *,
        directory: DataDirectory,
        backend: RocksBackend,
        contents: WalContents,
        files: Files,
        applied: int,
    ) -> None:
        self.backend = backend
        self.background = ThreadWorker(loop.from_thread, "state")
        self.directory = directory
        self.files = files
        self._log = log
        self._writer = ThreadWorker(loop.from_thread, "log")
        self.wal = WriteAheadLog.open(contents, self._writer, loop.soon, files=files, max_files=config.max_wals)
        self.wal.on_slow_sync = lambda seconds: loop.from_thread(self._log_slow_sync, seconds)
        self.checkpoints = Checkpointer(
            self.wal,
            backend,
            self.background,
            directory.snap,
            applied=applied,
            failed=self._checkpoint_failed,
            saved=self._checkpoint_saved,
            entries=_entries(config.snapshot_count),
            files=files,
            max_snapshots=config.max_snapshots,
        )

    def close(self) -> None:
        """Write what waits, flush the state so that a restart replays nothing, release the lock.  Blocks.

        Nothing is written into a directory that is no longer this server's, and all is left open: RocksDB writes when
        it closes.
        """
        if fate := self.directory.fate:
            self._log.warn(fate)
        self.background.close()
        self._writer.close()
        try:
            if self.directory.is_ours:
                self.wal.close()
                self.backend.close()
                self.directory.close()
        except (OSError, DiskFailure) as error:
            self._log.error("failed to close the data directory", error=readable(error))

    def damaged(self, damage: DamagedState) -> None:
        """Log that something in the state cannot be read."""
        self._log.error(messages.DAMAGED, error=str(damage))

    def _log_slow_sync(self, seconds: float) -> None:
        self._log.warn("slow fdatasync", {"took": Seconds(seconds), "expected-duration": Seconds(SLOW_SYNC_SECONDS)})

    def _checkpoint_saved(self, index: int) -> None:
        self._log.info("saved snapshot to disk", {"snapshot-index": index})

    def _checkpoint_failed(self, error: BaseException) -> None:
        """Log the failure; the log keeps everything, and the next checkpoint tries again."""
        self._log.error("failed to save a checkpoint of the state", error=str(error))


def _entries(snapshot_count: int) -> int:
    """Return the entries between checkpoints; the default is etcd's, ours has been measured (storage/checkpoint.py)."""
    return ENTRIES if snapshot_count in (0, DEFAULT_SNAPSHOT_COUNT) else snapshot_count + 1
