"""Implements --record-dir, which writes a recording for ``pyetcd compat report`` and ``pyetcd compat replay``.

While the recording runs, the event loop only buffers the recorded data in memory, and background threads write the data
to disk. A slow or full disk therefore ends the recording, but does not delay any request.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from errno import ECANCELED
from pathlib import Path
from time import monotonic
from typing import Final

from pyetcd.base.encryption_keys import KeyFileError, read_key
from pyetcd.errors import DiskFailure, sentence
from pyetcd.server.bootstrap import StartError
from pyetcd.server.interceptors import Layer
from pyetcd.server.member_builder import MemberParts
from pyetcd.server.traffic_capture.free_space_check import ALMOST_FULL, FreeSpaceCheck
from pyetcd.server.traffic_capture.interceptor import CaptureInterceptor
from pyetcd.server.traffic_capture.store_change_recorder import ChangeFeed
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.storage.bbolt.snapshot_file import with_digest
from pyetcd.storage.bbolt.writer import BboltImage
from pyetcd.traffic_recording.block_encoder import CallLog
from pyetcd.traffic_recording.records import NO_STATUS, Origin, RecordingError
from pyetcd.traffic_recording.writer import RecordingWriter

TICK_SECONDS: Final = 0.25
POLL_SECONDS: Final = 1.0
CLOSE_SECONDS: Final = 5.0
MAX_RESPONSE_BYTES: Final = 256 << 20
"""The limit for all responses together that are collected while their clients are still reading them."""
SNAPSHOT_CHUNK_BYTES: Final = 1 << 20
NOT_RECORDING: Final = "cannot record client traffic; the server continues without recording"


class RecordingSink:
    """A CaptureSink that writes each request to the call log of a traffic recording, until ``detach`` is called."""

    def __init__(self, log: CallLog) -> None:
        self.call: Callable[..., None] = log.call
        self.open_stream: Callable[..., int] = log.open_stream
        self.message: Callable[..., None] = log.message
        self.close_stream: Callable[..., None] = log.close_stream
        self._undecoded: Callable[..., None] = log.undecoded
        self._large_call: Callable[..., None] = log.large_call
        self._collecting = 0

    def detach(self) -> None:
        """Stop recording RPCs, including the RPCs that are still in flight.

        After this method returns, another thread may safely use the recording's CallLog object.
        """
        self.call = self.message = self.close_stream = self._large_call = self._undecoded = lambda *_: None

    def large_call(
        self, origin: Origin, began: float, request: bytes, size: int, pieces: Iterator[bytes]
    ) -> Iterator[bytes]:
        if self._collecting + size > MAX_RESPONSE_BYTES:
            self._undecoded(monotonic(), origin.client, "a response was too large to record")
            return pieces
        collected = self._collect(origin, began, request, size, pieces)
        next(collected)  # Only a generator that has started runs its `finally` block when the request drops it.
        return collected

    def _collect(
        self, origin: Origin, began: float, request: bytes, size: int, pieces: Iterator[bytes]
    ) -> Iterator[bytes]:
        parts, missing = list[bytes](), size
        self._collecting += size
        try:
            yield b""
            for piece in pieces:
                parts.append(piece)
                missing -= len(piece)
                if missing <= 0:
                    break
                yield piece
        finally:
            self._collecting -= size
            if missing:
                self.call(origin, began, monotonic(), request, b"", NO_STATUS, "")
            else:
                self._large_call(origin, began, monotonic(), request, parts)
        yield from parts[-1:] if missing <= 0 else ()


class Recorder:
    """Creates one recording of a member's traffic.

    The constructor raises StartError if the encryption key is unusable.
    """

    def __init__(self, parts: MemberParts) -> None:
        self._parts = parts
        self._log = parts.log
        key_file = parts.config.record_encryption_key_file
        try:
            self._key = read_key(key_file) if key_file else b""
        except (KeyFileError, OSError) as error:
            raise StartError(f"cannot use --record-encryption-key-file: {sentence(error)}") from None
        self._thread = threading.Thread(target=self._write, name="recorder", daemon=True)
        self._ended = threading.Event()
        self._outcome = "", True  # why the recording has ended, and whether it is complete
        self._failure = ""  # why the thread could not write the snapshot
        self._is_canceled = False

    def start(self) -> None:
        """Start recording.

        If the recording directory cannot be used, log the error and record nothing. The error is not raised, because a
        problem with the recording must not prevent the member from restarting.
        """
        parts, config = self._parts, self._parts.config
        try:
            self._writer = RecordingWriter(
                Path(config.record_dir), key=self._key, max_bytes=config.record_max_size, compress=False
            )
        except (RecordingError, OSError) as error:
            self._log.error(NOT_RECORDING, error=sentence(error))
            return
        self._disk = FreeSpaceCheck(config, config.record_dir)
        self._revision = parts.member.store.revision
        self._snapshot_size = parts.space.size_in_use()
        self._snapshot = self._snapshot_chunks(BboltImage(Bucket, parts.space.rows()), self._snapshot_size)
        self._changes = ChangeFeed(parts.member, self._writer.changes)
        self._sink = RecordingSink(self._writer.calls)
        self._interceptor = CaptureInterceptor(parts, Layer.RECORDING, self._sink)
        self._began = self._polled = monotonic()
        self._thread.start()
        parts.loop.later(TICK_SECONDS, self._tick)

    def close(self) -> None:
        """End the recording, and block for up to CLOSE_SECONDS seconds until its files are written."""
        if self._thread.ident is None:
            return
        self._end("the server stopped")
        self._thread.join(CLOSE_SECONDS)
        self._is_canceled = True
        if self._thread.is_alive():
            text = f"the recording is incomplete, because writing did not finish within {CLOSE_SECONDS:g} s of shutdown"
            self._log.warn(text, path=self._parts.config.record_dir)

    def _tick(self) -> None:
        now, duration = monotonic(), self._parts.config.record_duration
        if self._ended.is_set():
            return
        if self._failure or self._writer.end_reason:
            self._end(self._failure or self._writer.end_reason)
        elif self._changes.has_gap:
            self._end("the member fell behind the cluster and missed changes", complete=False)
        elif not self._disk.has_room():
            self._end(ALMOST_FULL, complete=False)
        elif 0 < duration <= now - self._began:
            self._end("the recording reached its time limit")
        else:
            if now - self._polled >= POLL_SECONDS:
                self._polled = now
                self._changes.poll()
            self._changes.flush()
            self._writer.calls.flush()
            self._writer.changes.flush()
            self._interceptor.clear_origin_cache()
            self._parts.loop.later(TICK_SECONDS, self._tick)

    def _end(self, reason: str, *, complete: bool = True) -> None:
        if not self._ended.is_set():
            self._interceptor.remove()
            self._sink.detach()
            self._changes.close()
            self._outcome = reason, complete
            self._ended.set()

    # -- The recorder's thread --------------------------------------------------------------------------------------

    def _write(self) -> None:
        writer, path = self._writer, self._parts.config.record_dir
        try:
            writer.save_snapshot(self._snapshot, self._snapshot_size)
            writer.start(recorder="server", server_version=self._parts.config.release.version, revision=self._revision)
        except (OSError, DiskFailure, RecordingError) as error:
            self._failure = sentence(error)
        else:
            self._log.info("recording client traffic", path=path, revision=self._revision)
        del self._snapshot  # RocksDB keeps its current files for as long as the snapshot exists.
        self._ended.wait()
        reason, complete = self._outcome
        writer.close(reason, complete=complete)
        if self._failure:
            self._log.error(NOT_RECORDING, error=self._failure)
        elif writer.has_failed:
            self._log.warn("the recording ended early", path=path, reason=writer.end_reason, size_bytes=writer.size)
        else:
            self._log.info("the recording is complete", path=path, reason=writer.end_reason, size_bytes=writer.size)

    def _snapshot_chunks(self, image: BboltImage, estimated_size: int) -> Iterator[bytes]:
        """Yield the contents of a snapshot file in chunks. The last chunk ends with the file's SHA-256 digest."""
        if not self._disk.has_room(estimated_size):
            raise RecordingError(ALMOST_FULL)
        for _ in image.measure():
            self._check_not_canceled()
        chunk = bytearray()
        for page in with_digest(image.pages()):
            self._check_not_canceled()
            if len(chunk) >= SNAPSHOT_CHUNK_BYTES:
                yield bytes(chunk)
                chunk.clear()
            chunk += page
        yield bytes(chunk)

    def _check_not_canceled(self) -> None:
        if self._is_canceled:
            raise OSError(ECANCELED, "the server stopped before the snapshot was written")
