"""Lets a single node accept writes again after a disk failure.

RocksDB recovers from a full disk by itself, and the backend still holds the rows that it could not commit. The member
therefore resumes as soon as a commit and a flush succeed. A failed WAL cannot be used again, and RocksDB does not
recover from an exceeded quota, so those cases need a restart (process/restart.py).
"""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.errors import DiskFailure, EtcdError
from pyetcd.server.disk_storage import DiskStorage
from pyetcd.server.member_builder import MemberParts
from pyetcd.storage.free_space import has_space_to_start, is_no_space, is_over_quota, wal_space_needed

POLL_SECONDS = 1.0
PATIENCE = 15
"""The number of failed attempts with free space that lead to a restart. RocksDB looks for space every five seconds."""

Restart = Callable[[EtcdError], bool]
"""Begins a restart of the process, or returns False if that is impossible at the moment."""


class DiskRecovery:
    """Polls the storage of a read-only member. ``restart`` is None if the process cannot restart itself."""

    def __init__(self, parts: MemberParts, storage: DiskStorage, restart: Restart | None) -> None:
        self._parts = parts
        self._storage = storage
        self._restart = restart
        self._attempts_with_space = 0
        self._is_stopped = False

    def start(self) -> None:
        self._attempts_with_space = 0
        self._parts.status.waits_for_space = is_no_space(self._parts.member.availability.failure)
        self._parts.loop.later(POLL_SECONDS, self._try_to_resume)

    def stop(self) -> None:
        self._is_stopped = True

    def _try_to_resume(self) -> None:
        if self._is_stopped:
            return
        storage = self._storage
        if storage.wal.failure is not None:
            self._still_failing(storage.wal.failure)
            return
        try:
            storage.backend.commit()
        except DiskFailure as failure:
            self._still_failing(failure)
        else:
            storage.background.submit(storage.backend.flush, self._flushed)

    def _flushed(self, error: BaseException | None) -> None:
        if self._is_stopped:
            return
        parts = self._parts
        if error is not None or self._storage.wal.failure is not None:
            self._still_failing(self._storage.wal.failure or DiskFailure(str(error)))
            return
        parts.member.resume_writes()
        parts.log.info("the disk works again; the server accepts writes")
        if isinstance(parts.compactor.failure, DiskFailure):
            parts.compactor.failure = None
            if parts.member.store.compaction is not None:
                parts.compactions.add(parts.member.store.compaction)

    def _still_failing(self, failure: EtcdError) -> None:
        self._parts.loop.later(POLL_SECONDS, self._try_to_resume)
        status = self._parts.status
        status.waits_for_space = is_no_space(failure)
        if not status.waits_for_space:
            return
        # A restart that fails would also end the reads, so the replayed entries must fit too.
        config, unflushed = self._parts.config, self._storage.backend.unflushed_size()
        if not has_space_to_start(config.data_dir, config.wal_dir, wal_space_needed(failure), unflushed):
            self._attempts_with_space = 0
            return
        self._attempts_with_space += 1
        if self._storage.wal.failure is not None or is_over_quota(failure) or self._attempts_with_space >= PATIENCE:
            if self._restart is not None and self._restart(failure):
                self.stop()
            else:  # A liveness probe can restart the server instead.
                status.waits_for_space = False
