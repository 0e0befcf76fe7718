"""Gives the Status, Snapshot and Defragment RPCs access to the database."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from pyetcd.errors import DamagedState, ReadFailure
from pyetcd.go_compat.sizes import human_bytes
from pyetcd.member.compactor import Compactor
from pyetcd.operations.logs.logger import Logger
from pyetcd.server.disk_storage import StateBackend
from pyetcd.storage.worker_thread import Worker


class StorageUsage:
    """Reports the size of the database, and provides snapshots and defragmentation.

    Implements rpc.maintenance.DiskUsage.
    """

    def __init__(self, backend: StateBackend, worker: Worker, compactor: Compactor) -> None:
        self._compactor = compactor
        self._worker = worker
        self._compact_files = backend.compact_files
        self.size = backend.size
        self.size_in_use = backend.size_in_use
        self._backend = backend
        self._is_repeating_read = False

    def rows(self) -> Callable[[str], Iterator[tuple[bytes, bytes]]]:
        """Take a snapshot of the database, and return a function that reads a bucket's rows from that snapshot."""
        return self._backend.snapshot().rows

    def check_readable(self, done: Callable[[DamagedState | None], object]) -> None:
        """Report any damage. A read with an I/O error is first repeated in the background, because it can hang."""

        def repeated(_: BaseException | None) -> None:
            self._is_repeating_read = False
            done(self._backend.damage())

        if isinstance(damage := self._backend.damage(), ReadFailure) and not self._is_repeating_read:
            self._is_repeating_read = True
            self._worker.submit(self._backend.repeat_failed_read, repeated)
        else:
            done(damage)

    def defragment_at_start(self, threshold: int, log: Logger) -> None:
        """Defragment if the database has at least ``threshold`` unused bytes.

        The threshold comes from --bootstrap-defrag-threshold-megabytes.
        """
        size, used = self.size(), self.size_in_use()
        if size - used >= threshold:
            self.defragment(lambda error: log.error("failed to defragment", error=error) if error else None)
            return
        fields: dict[str, int | str] = {}
        sizes = ("current-db-size", size), ("current-db-size-in-use", used), ("bootstrap-defrag-threshold", threshold)
        for name, number in sizes:
            fields |= {f"{name}-bytes": number, name: human_bytes(number)}
        log.info("Skipping defragmentation", fields)

    def defragment(self, done: Callable[[BaseException | None], object], over_quota: bool = False) -> None:
        """Rewrite the RocksDB tables on the background thread.

        Unlike in etcd, reads and writes continue during the rewrite. ``done`` receives None on success, or the error.

        If the member lacks space, the rewrite waits until the running compactions have removed their revisions. Other
        defragmentations do not wait, because a compaction can take longer than the client's timeout.
        """
        if over_quota or self._backend.is_short_of_space():
            self._compactor.when_idle(lambda: self._worker.submit(self._compact_files, done))
        else:
            self._worker.submit(self._compact_files, done)
