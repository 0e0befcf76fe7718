"""The backup of one gapless range of revisions, which consists of a watch, polling and a base snapshot."""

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

from ..file_names import Base
from ..storage.storage import Storage
from .buffer import Draft
from .change_stream import OtherHistory, WatchCompacted, Watching
from .pinned_client import OneCluster
from .polling import SourcePoller, auth_state

ASK_SECONDS = 1.0
END_SECONDS = 1.0
"""How long ``stop`` waits for a request. A request that is waiting for an unreachable source is abandoned."""
HASH_SECONDS = 6 * 3600.0


class Revisions(Protocol):
    """The revision and the compact revision of a snapshot file."""

    @property
    def revision(self) -> int: ...

    @property
    def compacted(self) -> int: ...


class _Download(Progress):
    """A progress tracker that aborts the download once it is no longer needed."""

    is_given_up = False

    def add(self, count: int, left_before: int) -> None:
        super().add(count, left_before)
        if self.is_given_up:
            raise SourceError("the snapshot download was canceled because the snapshot is no longer needed")


class Session:
    """Records into ``draft`` until ``stop`` is called, or until ``ending`` shows that a new session is needed.

    ``auth`` is the auth state in the last base snapshot, or None if this session has no base yet. ``auth_of_source`` is
    the auth state that the source last reported. ``revisions_of`` reads a snapshot file.
    """

    def __init__(
        self,
        source: OneCluster,
        cluster: int,
        draft: Draft,
        storage: Storage,
        auth: int | None,
        clock: Callable[[], int],
        revisions_of: Callable[[Path], Revisions],
        troubles: ErrorTracker,
    ) -> None:
        self.source = source
        self.draft = draft
        self.storage = storage
        self.auth = self.auth_of_source = auth
        self.clock = clock
        self.revisions_of = revisions_of
        self.troubles = troubles
        self.progress = _Download()
        self._begin = draft.last
        self._other: OtherHistory | None = None
        self._hash_due = 0.0
        self._watching = Watching(source, cluster, draft, clock, troubles)
        self._questions = SourcePoller(source, draft, clock, 0)
        self._asking = Supervised("polling the source cluster", self._ask, troubles, every=ASK_SECONDS)
        self._basing = Supervised("downloading a base snapshot", self._have_proof, troubles, every=ASK_SECONDS)
        self._asking.start()
        self._basing.start()

    @property
    def ending(self) -> WatchCompacted | OtherHistory | None:
        return self._watching.ending or self._other

    @property
    def has_base(self) -> bool:
        return self.auth is not None

    def stop(self) -> None:
        """Stop receiving data, and abort any snapshot download."""
        self._asking.stop()
        self._basing.stop()
        self.progress.is_given_up = True
        self._watching.stop()
        for work in (self._asking, self._basing):
            work.has_ended(END_SECONDS)

    def _ask(self) -> None:
        try:
            self._questions.ask()
        except OtherHistory as ending:
            self._other = ending
            self._asking.stop()

    def _have_proof(self) -> None:
        """Ensure that a base snapshot exists, and periodically record a hash for ``pyetcd backup check`` to verify."""
        self._have_base()
        if time.monotonic() >= self._hash_due:
            self._hash_due = time.monotonic() + HASH_SECONDS
            with suppress(grpc.RpcError):  # a member that lags slightly does not have the revision yet
                self._questions.ask_for_hash()

    def _have_base(self) -> None:
        """Download a snapshot if there is none yet or if users have changed. Only snapshots contain the passwords."""
        auth = self.auth_of_source = auth_state(self.source)
        if self.auth is not None and auth in (self.auth, 0):
            return
        moment = self.clock()
        incoming = self.storage.incoming(f"base-{moment}")
        self.progress.begin("snapshot")
        download(self.source, incoming, self.progress)
        try:
            self._take(incoming, auth, moment)
        finally:
            incoming.unlink(missing_ok=True)

    def _take(self, incoming: Path, auth: int, moment: int) -> None:
        found = self.revisions_of(incoming)
        if found.revision < self._begin:  # the snapshot came from a lagging member
            self.source.next_endpoint(self.source.endpoint)
            raise SourceError(
                f"the snapshot came from a lagging member: it ends at revision {found.revision}, but the backup "
                f"requires revision {self._begin} or later"
            )
        self.storage.take(incoming, Base(self.draft.history, found.revision, found.compacted, auth, moment).name)
        self.auth = auth
