"""One unbroken piece of history while it is recorded: a watch, the questions beside it, and the base that it needs."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Protocol

import grpc
from pyetcd.source.errors import SourceError
from pyetcd.source.progress import Progress
from pyetcd.source.snapshot import download
from pyetcd.source.supervised import Supervised
from pyetcd.source.troubles import Troubles

from ..names import Base
from ..storage.storage import Storage
from .draft import Draft
from .one_cluster import OneCluster
from .questions import Questions, auth_state
from .watching import OtherHistory, Overtaken, Watching

ASK_SECONDS = 1.0
END_SECONDS = 1.0
"""The time that a question has to end; one that waits for a source that is away is left alone."""
HASH_SECONDS = 6 * 3600.0


class Revisions(Protocol):
    """How far a snapshot file goes, and how far it is compacted."""

    @property
    def revision(self) -> int: ...

    @property
    def compacted(self) -> int: ...


class _Download(Progress):
    """Ends a download that is not needed any more."""

    is_given_up = False

    def add(self, count: int, left_before: int) -> None:
        super().add(count, left_before)
        if self.is_given_up:
            raise SourceError("the snapshot is not needed any more")


class Session:
    """Records into ``draft`` until ``ending`` says that another session is needed, or until ``stop``.

    ``auth``: the state of users and roles in the last base; None when there is no base yet for this piece.
    ``auth_of_source``: the same as the source told it last.  ``revisions_of`` reads a snapshot file.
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
        troubles: Troubles,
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
        self._questions = Questions(source, draft, clock, 0)
        self._asking = Supervised("the questions to the source", self._ask, troubles, every=ASK_SECONDS)
        self._basing = Supervised("the snapshot of the source", self._have_proof, troubles, every=ASK_SECONDS)
        self._asking.start()
        self._basing.start()

    @property
    def ending(self) -> Overtaken | OtherHistory | None:
        return self._watching.ending or self._other

    @property
    def has_base(self) -> bool:
        return self.auth is not None

    def stop(self) -> None:
        """Return when nothing comes any more; a snapshot that is under way is given up."""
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
        """Have a base, and now and then a hash, against which `pyetcd backup check` holds what it restores."""
        self._have_base()
        if time.monotonic() >= self._hash_due:
            self._hash_due = time.monotonic() + HASH_SECONDS
            with suppress(grpc.RpcError):  # a member that is a little behind does not know the revision
                self._questions.ask_for_hash()

    def _have_base(self) -> None:
        """Get a snapshot when there is none yet, and when users have changed: their passwords are in snapshots only."""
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
        if found.revision < self._begin:  # of a member that is behind
            self.source.next_endpoint(self.source.endpoint)
            raise SourceError(f"the snapshot ends at revision {found.revision}, and {self._begin} is needed")
        self.storage.take(incoming, Base(self.draft.history, found.revision, found.compacted, auth, moment).name)
        self.auth = auth
