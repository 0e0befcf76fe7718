"""Logs snapshot transfers between members (docs/protocol/logs-and-metrics.md)."""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import partial
from typing import Final

from pyetcd.base.log_interface import LineLog
from pyetcd.go_compat.flag_values import format_duration
from pyetcd.go_compat.sizes import human_bytes
from pyetcd.pb import raft_pb2
from pyetcd.storage.file_ops import FileOps
from pyetcd.storage.received_snapshot import ReceivedSnapshot
from pyetcd.storage.sst_transfer import FORMAT, TableReceiver
from pyetcd.storage.worker_thread import DoneCallback, Worker

CORRUPT_SNAPSHOT: Final = "the snapshot is corrupt"
"""The text by which a sender recognizes this rejection in the receiver's response."""
_REMEDY: Final = "Stop that member, run 'pyetcd check' on its data directory, and replace the member if the check fails"


class CorruptSnapshot(Exception):
    """A snapshot arrived completely, but its data is corrupt."""

    def __init__(self, problem: str) -> None:
        super().__init__(f"{CORRUPT_SNAPSHOT}: {problem}")


class OutgoingSnapshotLog:
    """Logs outgoing snapshots. Each peer receives at most one snapshot at a time."""

    def __init__(self, log: LineLog, own_id: int) -> None:
        self._log = log
        self._own_id = own_id
        self._fields: dict[int, dict[str, object]] = {}

    def begins(self, to: int, index: int) -> None:
        """Record the start of a snapshot transfer, whose size is not known yet."""
        self._fields[to] = {"snapshot-index": index, "remote-peer-id": f"{to:x}"}

    def log_sending(self, to: int, size: int) -> None:
        """Log that a snapshot of ``size`` bytes is about to be sent. ``to`` is the recipient's member ID."""
        sizes = {"bytes": size, "size": human_bytes(size)}
        fields = self._fields.setdefault(to, {})
        fields |= sizes
        self._log.info("sending merged snapshot", {"from": f"{self._own_id:x}", "to": f"{to:x}", **sizes})
        self._log.info("sending database snapshot", fields)

    def rejected_as_corrupt(self, to: int, error: str) -> None:
        """Log that the member ``to`` has found corruption in this member's data."""
        self._log.error(
            f"a peer rejected a corrupt snapshot from the local member {self._own_id:x}. {_REMEDY}",
            {"corrupt-member-id": f"{self._own_id:x}", "remote-peer-id": f"{to:x}", "error": error},
        )

    def ended(self, to: int, arrived: bool) -> None:
        """Log whether a snapshot transfer succeeded. ``to`` is the recipient's member ID.

        The log message includes the snapshot's size, unless no connection could be made.
        """
        fields = self._fields.pop(to, {})
        if arrived:
            self._log.info("sent database snapshot to writer", {name: fields.get(name) for name in ("bytes", "size")})
            self._log.info("sent database snapshot", fields)
        else:
            self._log.warn("failed to send database snapshot", fields)


class SnapshotReceiver(ReceivedSnapshot):
    """Receives the data of a snapshot (a bbolt database or RocksDB tables), and logs the transfer.

    Args:
        verify: A function that takes the path of the stored snapshot, and raises an exception to reject the snapshot.
            It runs on the worker thread.
        ended: A callback that runs when the transfer has succeeded or failed. It must be safe to call twice.
    """

    def __init__(
        self,
        message: bytes,
        log: LineLog,
        directory: str,
        files: FileOps,
        worker: Worker,
        *,
        verify: Callable[[str], object],
        ended: Callable[[], object],
    ) -> None:
        decoded = raft_pb2.Message.FromString(message)
        index = decoded.snapshot.metadata.index
        has_table_format = decoded.snapshot.data == FORMAT.encode()
        target = TableReceiver(directory, index, files) if has_table_format else None
        super().__init__(directory, index, files, worker, target, verify)
        self._log = log
        self._sender = f"{getattr(decoded, 'from'):x}"
        self._is_complete = False
        self._ended = ended
        self._began = time.monotonic()
        self._fields = {
            "local-member-id": f"{decoded.to:x}",
            "remote-snapshot-sender-id": self._sender,
            "incoming-snapshot-index": index,
        }
        size = len(message)
        sizes = {"message-size-bytes": size, "message-size": human_bytes(size)}
        log.info("receiving database snapshot", self._fields | _incoming(sizes))

    def finish(self, done: DoneCallback) -> None:
        self._is_complete = True
        super().finish(partial(self._stored, done))

    def abort(self) -> None:
        super().abort()
        self._ended()
        if not self._is_complete:
            self._log.warn(
                f"the snapshot transfer from member {self._sender} was interrupted. If this warning repeats, check the "
                "network, and check that member's log for a corrupt database",
                self._fields,
            )

    def _stored(self, done: DoneCallback, error: BaseException | None) -> None:
        try:
            self._log_saved(error)
            done(error)
        finally:
            self._ended()

    def _log_saved(self, error: BaseException | None) -> None:
        if isinstance(error, CorruptSnapshot):
            self._log.error(
                f"rejected a corrupt snapshot from member {self._sender}. {_REMEDY}",
                {**self._fields, "corrupt-member-id": self._sender, "error": str(error)},
            )
            return
        if error is not None:
            self._log.warn("failed to save incoming database snapshot", {**self._fields, "error": str(error)})
            return
        took, size = format_duration(time.monotonic() - self._began), human_bytes(self.size)
        self._log.info("saved database snapshot to disk", {"path": self.path, "bytes": self.size, "size": size})
        sizes = _incoming({"size-bytes": self.size, "size": size})
        self._log.info("received and saved database snapshot", {**self._fields, **sizes, "download-took": took})


def _incoming(sizes: dict[str, object]) -> dict[str, object]:
    return {f"incoming-snapshot-{name}": value for name, value in sizes.items()}
