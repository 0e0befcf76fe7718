"""``pyetcd backup run``: follows a cluster for as long as the process lives, and writes down what comes each second.

What is on the disk decides everything: a killed recorder goes on behind the last file, and a gap shows in the names.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from threading import Event

from pyetcd.pb.backup_pb2 import ArchiveBlock
from pyetcd.source.client import ClusterClient
from pyetcd.source.troubles import Troubles

from .. import times
from ..archive import Archive, read_quiet
from ..dating import Mark, marks_of
from ..names import Changes
from ..storage.storage import Storage
from .draft import FULL_BYTES, Draft
from .session import Revisions, Session
from .watching import Overtaken
from .writing import Writer

WRITE_SECONDS = 1.0
ARCHIVE = "the archive"


class Recorder:
    """Records the cluster with the id ``cluster`` into ``storage``, which has to be owned.

    ``revisions_of`` reads a snapshot file.  ``gaps``: their number since the start.
    """

    def __init__(
        self,
        source: ClusterClient,
        cluster: int,
        storage: Storage,
        revisions_of: Callable[[Path], Revisions],
        troubles: Troubles,
    ) -> None:
        self.source = source
        self.cluster = cluster
        self.storage = storage
        self.revisions_of = revisions_of
        self.troubles = troubles
        self.writer = Writer(storage, self._report_late)
        self.gaps = 0
        self.stopped = Event()
        self._latest = 0

    def run(self, tell: Callable[[], object]) -> None:
        """Record until ``stopped`` is set; ``tell`` is called after each second.

        Raises DamagedArchive, OSError when the archive cannot be read at the start, and SourceError without a source.
        """
        self.session = self._resumed()
        while not self.stopped.is_set():
            self._wait()
            self.troubles.attempt(ARCHIVE, self._write)
            if self.session.ending:
                self.troubles.attempt("the archive after a gap", self._begin_anew)
            tell()
        self.session.stop()
        self._write()
        tell()

    @property
    def safe_until(self) -> int:
        """The last moment whose state is in the archive, in milliseconds since 1970."""
        return self.writer.safe_until(self.session.draft)

    def clock(self) -> int:
        """Return the present moment; when the system's clock is set back it stands still."""
        self._latest = max(self._latest, times.now())
        return self._latest

    # -- pieces of history -------------------------------------------------------------------------------------------

    def _resumed(self) -> Session:
        """Go on behind the last file, or begin."""
        archive = Archive(self.storage)
        timeline, newest = archive.timeline, archive.timeline.last
        if newest is None:
            mark = Mark(self.clock(), self.source.revision())
            return self._session(Draft(timeline.history + 1, mark.revision, mark), None)
        self._latest = timeline.until
        blocks = [block for _, block in archive.blocks(newest)]
        opening = marks_of(blocks)[-1]
        if (quiet := read_quiet(self.storage)) and quiet[:2] == (newest.history, newest.last):
            opening = max(opening, Mark(quiet.until, newest.last))
        has_base = any(stretch.last == newest.last for stretch in timeline.stretches()[-1:])
        auth = timeline.bases[-1].auth if has_base else None
        return self._session(Draft(newest.history, newest.last, opening, _changes_in(blocks)), auth)

    def _session(self, draft: Draft, auth: int | None) -> Session:
        return Session(
            self.source, self.cluster, draft, self.storage, auth, self.clock, self.revisions_of, self.troubles
        )

    def _begin_anew(self) -> None:
        """Begin the next piece, once what has come of this one is written.

        Raises OSError, SourceError, grpc.RpcError.
        """
        ended, ending = self.session, self.session.ending
        ended.stop()
        self.writer.write(ended.draft, ends=True)
        last, opening = ended.draft.last, ended.draft.opening
        if isinstance(ending, Overtaken):
            draft = Draft(ended.draft.history, ending.compacted, opening)
            cause = f"revisions {last + 1} to {ending.compacted - 1} are lost: they were compacted before they came"
        else:
            draft = Draft(ended.draft.history + 1, self.source.revision(), Mark(opening.moment, 0))
            cause = f"the source was restored from an older backup: its revisions begin anew at {draft.last}"
        self.session = self._session(draft, None)
        self._report_gap(cause)

    def _report_late(self, changes: Changes) -> None:
        since, until = times.shown(changes.since), times.shown(changes.until)
        self._report_gap(
            f"changes between {since} and {until} came late: their revisions are known, their times are not"
        )

    def _report_gap(self, cause: str) -> None:
        self.gaps += 1
        self.troubles.record("a gap", cause)

    # -- what is written ---------------------------------------------------------------------------------------------

    def _wait(self) -> None:
        """Return after a second, or when much has come."""
        draft = self.session.draft
        with draft.changed:
            draft.changed.wait_for(lambda: draft.bytes >= FULL_BYTES or self.stopped.is_set(), WRITE_SECONDS)

    def _write(self) -> None:
        self.writer.write(self.session.draft)


def _changes_in(blocks: list[ArchiveBlock]) -> bytes:
    """Return the last changes, as a WatchResponse."""
    return next((block.changes for block in reversed(blocks) if block.changes), b"")
