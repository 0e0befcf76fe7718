"""Writes a traffic recording. A background thread writes the records, so a slow disk does not delay requests."""

from __future__ import annotations

import os
import threading
import time
from collections import deque
from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

from pyetcd.base.encryption_keys import key_check
from pyetcd.errors import naming

from .block_encoder import CallLog, ChangeLog, encode_end
from .block_format import CALLS_FILE, CHANGES_FILE, ENCRYPTED_SNAPSHOT_FILE, SNAPSHOT_FILE, BlockEncoder
from .manifest import MANIFEST, Manifest, write_manifest
from .records import RecordingError

BLOCK_BYTES: Final = 1 << 20
MAX_QUEUED_BYTES: Final = 256 << 20
URGENT_BYTES: Final = 4 << 20
"""The backlog above which blocks are written uncompressed, and without waiting for the snapshot."""
CALLS_SHARE: Final = 0.9
"""The share of the size limit at which requests are no longer written. The remainder is for the changes that the
recorded requests caused, which arrive later."""
END_BYTES: Final = 1024  # reserved for the last record of both files
SIZE_LIMIT: Final = "the recording reached its size limit"


class RecordingWriter:
    """Writes a traffic recording to a directory. Call ``save_snapshot``, then ``start``, and finally ``close``.

    The attributes ``calls`` and ``changes`` are two logs that accept records at any time before ``close``. Records that
    are added before ``start`` are kept. Each log must be used by only one thread.

    The writer can stop recording on its own, for example at the size limit. The writer then stores the reason in the
    attribute ``end_reason``. The caller must check that attribute regularly, and call ``close`` if it is not empty.

    Args:
        directory: A directory that is empty or does not exist.
        key: The encryption key, or empty bytes for no encryption.
        max_bytes: The size limit of all files together, or 0 for no limit. The snapshot is always written in full.
        compress: Whether to compress the records.

    Attributes:
        calls: The log of the clients' requests and their responses.
        changes: The log of changes to the cluster's data.
        end_reason: The reason why the writer has stopped recording requests, or "" while it is still recording.
        has_failed: Whether a failure has ended the recording early.
        size: The number of bytes that have been written.

    Raises:
        RecordingError: If the directory is not empty.
        OSError: If the directory or the log files cannot be created.
    """

    def __init__(self, directory: Path, *, key: bytes = b"", max_bytes: int = 0, compress: bool = True) -> None:
        self.directory = directory
        self.end_reason = ""
        self.has_failed = False
        self.size = 0
        self._id = os.urandom(16).hex()
        self._key = key
        self._max_bytes = max_bytes
        self._queue: deque[tuple[_File, tuple[bytes, ...]]] = deque()
        self._queued_bytes = 0
        self._is_started = self._is_closing = False
        self._snapshot_bytes = 0
        self._changed = threading.Condition()
        self._thread = threading.Thread(target=self._run, name="recording writer", daemon=True)
        self._calls, self._changes = (
            _File(directory / name, BlockEncoder(key, self._id, name, compress=compress))
            for name in (CALLS_FILE, CHANGES_FILE)
        )
        block_bytes = min(BLOCK_BYTES, max_bytes // 32) if max_bytes else BLOCK_BYTES
        self.calls = CallLog(partial(self._submit, self._calls), block_bytes)
        self.changes = ChangeLog(partial(self._submit, self._changes), block_bytes)
        self._claim_directory()
        self._thread.start()

    def save_snapshot(self, chunks: Iterable[bytes], expected_size: int = 0) -> None:
        """Write the etcd snapshot with which the recording begins, and block until the file is synced.

        ``chunks`` must yield the whole snapshot, including its trailing SHA-256 digest. Any file from an earlier
        attempt is overwritten. Raises OSError if the file cannot be written or synced. ``expected_size`` is the
        part of the size limit that is reserved for the snapshot until its real size is known.
        """
        self._snapshot_bytes = expected_size
        path = self.directory / (ENCRYPTED_SNAPSHOT_FILE if self._key else SNAPSHOT_FILE)
        encoder = BlockEncoder(self._key, self._id, path.name, compress=False)
        with naming(path), open(path, "wb", opener=partial(os.open, mode=0o600)) as file:
            if self._key:
                file.write(encoder.header)
                chunks = (encoder.frame(encoder.pack(chunk)) for chunk in chunks)
            file.writelines(chunks)
            file.flush()
            os.fsync(file.fileno())

    def start(self, *, recorder: str, server_version: str, revision: int) -> None:
        """Write the manifest, which makes the recording readable, and begin to write the records.

        This method blocks on disk I/O. ``manifest.Manifest`` describes the arguments.

        Raises OSError if the log files cannot be synced or the manifest cannot be written.
        """
        self._calls.sync()
        self._changes.sync()
        check = key_check(self._key, self._id) if self._key else ""
        manifest = Manifest(self._id, check, recorder, server_version, revision, time.time(), time.monotonic())
        write_manifest(self.directory, manifest)
        others = set(self.directory.iterdir()) - {self._calls.path, self._changes.path}
        size = sum(path.stat().st_size for path in others) + 2 * len(self._calls.encoder.header)
        with self._changed:
            self.size += size
            self._is_started, self._snapshot_bytes = True, 0
            self._changed.notify()
        if self._max_bytes and size + END_BYTES > self._max_bytes * CALLS_SHARE:
            reason = (
                f"the snapshot of {size} bytes leaves no room for requests within the size limit of "
                f"{self._max_bytes} bytes. Raise the limit"
            )
            self._stop(self._calls, reason, is_failure=True)

    def close(self, reason: str, *, complete: bool = True) -> None:
        """Write the remaining records and sync the files. This method blocks on disk I/O, but raises no exception.

        The argument ``reason`` says why the recording ended. Pass ``complete=False`` if the cause was a failure. If the
        writer had already stopped by itself, the recording normally keeps the earlier reason. The earlier reason is
        replaced only if ``complete`` is false and there was no earlier failure.

        If ``start`` has not succeeded, this method writes nothing and deletes the files, so that the directory can be
        used again.
        """
        if self._is_closing:
            return
        self.calls.flush()
        self.changes.flush()
        with self._changed:
            self._is_closing = True
            self._changed.notify()
        self._thread.join()
        if not self._is_started:
            self._discard()
            return
        self._stop(self._calls, reason, is_failure=not complete)
        for file in (self._changes, self._calls):
            try:
                if not file.is_torn:
                    file.write(file.encoder.frame(file.encoder.pack(encode_end(not self.has_failed, self.end_reason))))
                file.sync()
            except OSError as problem:
                self._fail(file, problem)
            file.close()

    def _claim_directory(self) -> None:
        self.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        if any(path.name != "lost+found" for path in self.directory.iterdir()):
            raise RecordingError(f"cannot record to {self.directory}: the directory is not empty. Use a new directory")
        self._calls.create()  # Only one of two recorders that start together can create this file.
        try:
            self._changes.create()
        except OSError:
            self._discard()
            raise

    def _discard(self) -> None:
        self._calls.close()
        self._changes.close()
        for name in (MANIFEST, SNAPSHOT_FILE, ENCRYPTED_SNAPSHOT_FILE, CHANGES_FILE, CALLS_FILE):
            with suppress(OSError):
                (self.directory / name).unlink()

    def _submit(self, file: _File, *parts: bytes) -> None:
        with self._changed:
            if file.is_stopped or self._is_closing:
                return
            if self._queued_bytes > MAX_QUEUED_BYTES:
                self._stop(file, f"the disk of {self.directory} is too slow for the traffic", is_failure=True)
                return
            self._queue.append((file, parts))
            self._queued_bytes += sum(map(len, parts))
            self._changed.notify()

    def _run(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(
                    lambda: self._queued_bytes > (0 if self._is_started else URGENT_BYTES) or self._is_closing
                )
                if not self._queue:
                    return
                file, parts = self._queue.popleft()
                is_urgent = self._queued_bytes > URGENT_BYTES
                self._queued_bytes -= sum(map(len, parts))
            if not (file.is_full or file.is_torn):
                self._write(file, file.encoder.pack(*parts, is_urgent=is_urgent))
            del parts

    def _write(self, file: _File, packed: bytes) -> None:
        if self._exceeds(CALLS_SHARE, len(packed)):
            self._stop(self._calls, SIZE_LIMIT)
            if file is self._calls or self._exceeds(1.0, len(packed)):
                file.is_full = file.is_stopped = True
                return
        try:
            written = file.write(file.encoder.frame(packed))
            with self._changed:
                self.size += written
        except OSError as problem:
            self._fail(file, problem)

    def _exceeds(self, share: float, added: int) -> bool:
        return bool(self._max_bytes) and self.size + self._snapshot_bytes + added + END_BYTES > self._max_bytes * share

    def _fail(self, file: _File, problem: OSError) -> None:
        file.is_torn = True
        self._stop(file, f"cannot write {file.path}: {problem.strerror or problem}", is_failure=True)

    def _stop(self, file: _File, reason: str, *, is_failure: bool = False) -> None:
        """Stop accepting blocks for ``file``, and store in ``self.end_reason`` why the recording ended.

        A reason that is already stored is replaced only if ``is_failure`` is true and there was no earlier failure.
        """
        with self._changed:
            file.is_stopped = True
            if not self.end_reason or (is_failure and not self.has_failed):
                self.has_failed, self.end_reason = is_failure, reason


class _File:
    """One open file of a recording, which is written in blocks of records.

    RecordingWriter discards a block if the size limit is reached, the disk is too slow or a write fails. After one
    block is discarded, all later blocks for the same file are discarded too.
    """

    def __init__(self, path: Path, encoder: BlockEncoder) -> None:
        self.path = path
        self.encoder = encoder
        self.is_stopped = False  # New blocks are dropped.
        self.is_full = False  # Queued blocks are also dropped.
        self.is_torn = False  # A write has failed, so not even the last record can follow.
        self._descriptor = -1

    def create(self) -> None:
        self._descriptor = os.open(self.path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        try:
            self.write(self.encoder.header)
        except OSError:
            self.close()
            self.path.unlink()
            raise

    def write(self, data: bytes) -> int:
        remaining = memoryview(data)
        with naming(self.path):
            while remaining:
                remaining = remaining[os.write(self._descriptor, remaining) :]
        return len(data)

    def sync(self) -> None:
        with naming(self.path):
            os.fsync(self._descriptor)

    def close(self) -> None:
        with suppress(OSError):
            os.close(self._descriptor)
        self._descriptor = -1
