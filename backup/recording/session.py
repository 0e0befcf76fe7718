"""A backup session, which records one gapless range of revisions with a watch, polling and a base snapshot."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Protocol

import grpc
from pyetcd.remote_cluster.error_tracker import ErrorTracker
from pyetcd.remote_cluster.errors import SourceError
from pyetcd.remote_cluster.progress import Progress
from pyetcd.remote_cluster.snapshot import download
from pyetcd.remote_cluster.supervised_thread import Supervised

from ..file_names import BaseSnapshot
from ..storage.storage import Storage
from .buffer import ChangeBuffer
from .change_stream import ChangeStream, TimelineChanged, WatchCompacted
from .pinned_client import PinnedClient
from .polling import SourcePoller, auth_state

POLL_SECONDS = 1.0
STOP_SECONDS = 1.0
"""How long ``stop`` waits for a request. A request that is waiting for an unreachable source is abandoned."""
HASH_SECONDS = 6 * 3600.0


class Revisions(Protocol):
    """The revision and the compact revision of a snapshot file."""

    @property
    def revision(self) -> int: ...

    @property
    def compacted(self) -> int: ...


class _Download(Progress):
    """A progress tracker that aborts a snapshot download once the snapshot is no longer needed."""

    is_canceled = False

    def add(self, count: int, left_before: int) -> None:
        super().add(count, left_before)
        if self.is_canceled:
            raise SourceError("the snapshot download was canceled because the snapshot is no longer needed")


class Session:
    """Records one gapless range of the source cluster's revisions into ``buffer``.

    The session runs until ``stop`` is called, or until ``ending`` shows that a new session is needed.

    ``auth`` is the auth state in the last base snapshot, or None if this session has no base yet. ``source_auth`` is
    the auth state that the source last reported. ``revisions_of`` reads a snapshot file.
    """

    def __init__(
        self,
        source: PinnedClient,
        cluster: int,
        buffer: ChangeBuffer,
        storage: Storage,
        auth: int | None,
        clock: Callable[[], int],
        revisions_of: Callable[[Path], Revisions],
        errors: ErrorTracker,
    ) -> None:
        self.source = source
        self.buffer = buffer
        self.storage = storage
        self.auth = self.source_auth = auth
        self.clock = clock
        self.revisions_of = revisions_of
        self.errors = errors
        self.progress = _Download()
        self._begin = buffer.last
        self._timeline_change: TimelineChanged | None = None
        self._hash_due = 0.0
        self._watching = ChangeStream(source, cluster, buffer, clock, errors)
        self._poller = SourcePoller(source, buffer, clock, 0)
        self._polling_thread = Supervised("polling the source cluster", self._poll, errors, every=POLL_SECONDS)
        self._snapshot_thread = Supervised(
            "downloading a base snapshot", self._ensure_base_and_hash, errors, every=POLL_SECONDS
        )
        self._polling_thread.start()
        self._snapshot_thread.start()

    @property
    def ending(self) -> WatchCompacted | TimelineChanged | None:
        return self._watching.ending or self._timeline_change

    @property
    def has_base(self) -> bool:
        return self.auth is not None

    def stop(self) -> None:
        """Stop receiving data, and abort any snapshot download."""
        self._polling_thread.stop()
        self._snapshot_thread.stop()
        self.progress.is_canceled = True
        self._watching.stop()
        for work in (self._polling_thread, self._snapshot_thread):
            work.has_ended(STOP_SECONDS)

    def _poll(self) -> None:
        try:
            self._poller.poll()
        except TimelineChanged as ending:
            self._timeline_change = ending
            self._polling_thread.stop()

    def _ensure_base_and_hash(self) -> None:
        """Ensure that a base snapshot exists, and periodically record a hash for ``pyetcd backup check`` to verify."""
        self._ensure_base()
        if time.monotonic() >= self._hash_due:
            self._hash_due = time.monotonic() + HASH_SECONDS
            with suppress(grpc.RpcError):  # a member that lags slightly does not have the revision yet
                self._poller.poll_hash()

    def _ensure_base(self) -> None:
        """Download a snapshot if there is none yet or if users have changed. Only snapshots contain the passwords."""
        auth = self.source_auth = auth_state(self.source)
        if self.auth is not None and auth in (self.auth, 0):
            return
        timestamp = self.clock()
        incoming = self.storage.incoming(f"base-{timestamp}")
        self.progress.begin("snapshot")
        download(self.source, incoming, self.progress)
        try:
            self._store_base(incoming, auth, timestamp)
        finally:
            incoming.unlink(missing_ok=True)

    def _store_base(self, incoming: Path, auth: int, timestamp: int) -> None:
        found = self.revisions_of(incoming)
        if found.revision < self._begin:  # the snapshot came from a lagging member
            self.source.next_endpoint(self.source.endpoint)
            raise SourceError(
                f"the snapshot came from a lagging member: it ends at revision {found.revision}, but the backup "
                f"requires revision {self._begin} or later"
            )
        self.storage.take(
            incoming, BaseSnapshot(self.buffer.history, found.revision, found.compacted, auth, timestamp).name
        )
        self.auth = auth
