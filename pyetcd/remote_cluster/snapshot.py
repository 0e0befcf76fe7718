"""Download a snapshot of a running cluster."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import grpc

from pyetcd.base.durable_files import sync_directory
from pyetcd.errors import naming
from pyetcd.pb import rpc_pb2 as rpc

from .client import ClusterClient, error_message, is_retryable, is_unimplemented
from .errors import ClusterError, ClusterUnavailable
from .progress_meter import Progress

SNAPSHOT = "/etcdserverpb.Maintenance/Snapshot"
MAX_DOWNLOADS = 3
"""How often in a row a command tries to download all data before it gives up or pauses."""
MAX_RETRY_SECONDS = 900.0


class SnapshotUnsupported(ClusterError):
    """The cluster does not implement the Snapshot RPC."""


class DownloadInterrupted(ClusterUnavailable):
    """A snapshot download failed after the cluster had sent a part of the data."""


class DownloadBackoff:
    """The retry delay of a background task that must not give up. The delay doubles after each wasted download."""

    def __init__(self, progress: Progress, seconds: float) -> None:
        self._progress = progress
        self._first = seconds
        self.reset()

    def reset(self) -> None:
        """Record that the task has succeeded."""
        self._seen, self._next = self._progress.cumulative, self._first

    def __call__(self, _problem: Exception) -> float:
        if self._progress.cumulative == self._seen:  # The attempt put no load on the cluster.
            return self._first
        seconds = self._next
        self._seen, self._next = self._progress.cumulative, min(2 * seconds, MAX_RETRY_SECONDS)
        return seconds


def download_snapshot(source: ClusterClient, target: Path, progress: Progress) -> None:
    """Save a snapshot as ``target``. Raises the errors of ``stream_snapshot``."""
    stream_snapshot(source, partial(_save, target), progress)


def stream_snapshot(source: ClusterClient, save: Callable[[Iterator[bytes]], None], progress: Progress) -> None:
    """Download a snapshot, and pass an iterator over its chunks to the function ``save``.

    If an endpoint becomes unavailable, the iterator raises an exception, and ``save`` is called again with a download
    from the next endpoint. Each endpoint is tried once.

    Raises:
        ClusterUnavailable: If every endpoint is unavailable.
        SnapshotUnsupported: If the server does not implement the Snapshot RPC.
        ClusterError: If the server rejects the request, or if the data does not match the snapshot's SHA-256 checksum.
    """
    problem, before = "", progress.cumulative
    for _ in source.all_endpoints:
        endpoint = source.endpoint
        try:
            save(_chunks(source, endpoint, progress))
            return
        except ClusterUnavailable as error:
            problem = str(error)
        except grpc.RpcError as error:
            source.record_failure(endpoint, error)
            problem = f"{endpoint}: {error_message(error)}"
            if is_unimplemented(error):
                raise SnapshotUnsupported(
                    f"{endpoint} does not support the Snapshot RPC: {error_message(error)}"
                ) from None
            if not is_retryable(error):
                raise ClusterError(f"{endpoint} rejected the snapshot request: {error_message(error)}") from None
        source.next_endpoint(endpoint)
    kind = DownloadInterrupted if progress.cumulative > before else ClusterUnavailable
    raise kind(f"cannot download a snapshot from any endpoint; last error: {problem}")


def _save(target: Path, chunks: Iterator[bytes]) -> None:
    scratch = target.with_suffix(".part")
    try:
        scratch.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        with naming(scratch), open(scratch, "wb", opener=partial(os.open, mode=0o600)) as file:
            file.writelines(chunks)
            file.flush()
            os.fsync(file.fileno())
    except BaseException:
        scratch.unlink(missing_ok=True)  # the partial file may have filled the disk
        raise
    with naming(target):
        os.replace(scratch, target)
        sync_directory(target.parent)


def _chunks(source: ClusterClient, endpoint: str, progress: Progress) -> Iterator[bytes]:
    digest, last = hashlib.sha256(), b""
    for body in source.server_stream(SNAPSHOT, rpc.SnapshotRequest(), endpoint):
        message = rpc.SnapshotResponse.FromString(body)
        digest.update(last)
        last = message.blob
        yield last
        progress.add(len(last), len(last) + message.remaining_bytes)
    if last != digest.digest():
        raise ClusterError(f"the snapshot from {endpoint} is corrupt (checksum mismatch); try again")
