"""Implement ``pyetcd backup run``, which watches a cluster and writes its changes to an archive once a second.

The archive is the only state. A killed backup process resumes after the last file, and the file names show any gap.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from threading import Event

from pyetcd.remote_cluster.error_tracker import ErrorTracker

from .. import times
from ..archive import Archive
from ..file_names import ChangeFile
from ..storage.storage import Storage
from ..time_to_revision import RevisionTimestamp, read_marks
from .buffer import FULL_BYTES, ChangeBuffer
from .change_stream import WatchCompacted
from .pinned_client import PinnedClient
from .session import Revisions, Session
from .writer import Writer

WRITE_SECONDS = 1.0
ARCHIVE = "writing to the archive"


class Recorder:
    """Continuously backs up one cluster to an archive.

    ``cluster`` is the cluster's ID. The caller must have locked ``storage`` for writing.

    ``revisions_of`` reads a snapshot file. ``gaps`` counts the archive's gaps, including those that existed at startup.
    ``safe_until`` is the latest time that can be restored from ``storage``, as Unix time in milliseconds.

    Raises CorruptArchive or OSError if the archive cannot be read, and SourceError if the source is unreachable.
    """

    def __init__(
        self,
        source: PinnedClient,
        cluster: int,
        storage: Storage,
        revisions_of: Callable[[Path], Revisions],
        errors: ErrorTracker,
        stopped: Event,
    ) -> None:
        self.source = source
        self.cluster = cluster
        self.storage = storage
        self.revisions_of = revisions_of
        self.errors = errors
        self.writer = Writer(storage, self._report_late)
        self.gaps = 0
        self.safe_until = 0
        self.stopped = stopped
        self._latest = self._late_since = 0
        self.session = self._resume_session()

    def run(self, on_progress: Callable[[], object]) -> None:
        """Run the backup until ``stopped`` is set. ``on_progress`` is called about once a second."""
        while not self.stopped.is_set():
            self._wait()
            self.errors.attempt(ARCHIVE, self._write)
            if self.session.ending:
                self.errors.attempt("resuming the backup after a gap", self._start_next_session)
            on_progress()
        self.session.stop()
        self._write()
        on_progress()

    def clock(self) -> int:
        """Return the current time. If the system clock is set back, the result stays constant until it catches up."""
        self._latest = max(self._latest, times.now())
        return self._latest

    # -- sessions ----------------------------------------------------------------------------------------------------

    def _resume_session(self) -> Session:
        """Return a backup session that resumes after the archive's last file, or that starts a new backup."""
        archive = Archive(self.storage)
        timeline, newest = archive.timeline, archive.timeline.last
        if newest is None:
            mark = RevisionTimestamp(self.clock(), self.source.revision())
            return self._session(ChangeBuffer(timeline.history + 1, mark.revision, mark), None)
        self._latest, self.gaps = timeline.until, len(timeline.gaps())
        blocks = [block for _, block in archive.blocks(newest)]
        opening = read_marks(blocks)[-1]
        if (idle_marker := timeline.idle_marker) and idle_marker[:2] == (newest.history, newest.last):
            opening = max(opening, RevisionTimestamp(idle_marker.until, newest.last))
        has_base = any(span.last == newest.last for span in timeline.restorable_ranges()[-1:])
        auth = timeline.bases[-1].auth if has_base else None
        return self._session(ChangeBuffer(newest.history, newest.last, opening, _last_changes(archive)), auth)

    def _session(self, buffer: ChangeBuffer, auth: int | None) -> Session:
        return Session(
            self.source, self.cluster, buffer, self.storage, auth, self.clock, self.revisions_of, self.errors
        )

    def _start_next_session(self) -> None:
        """Write the remaining data of the ended session, and start the next session.

        Raises OSError, SourceError or grpc.RpcError.
        """
        ended, ending = self.session, self.session.ending
        ended.stop()
        self.writer.write(ended.buffer, ends=True)
        last, opening = ended.buffer.last, ended.buffer.opening
        if isinstance(ending, WatchCompacted):
            buffer = ChangeBuffer(ended.buffer.history, ending.compacted, opening)
            cause = (
                f"revisions {last + 1} to {ending.compacted - 1} are lost: "
                "they were compacted before the backup received them"
            )
        else:
            buffer = ChangeBuffer(
                ended.buffer.history + 1, self.source.revision(), RevisionTimestamp(opening.moment, 0)
            )
            cause = (
                "the source cluster was restored from an older backup, so the archive starts a new timeline at "
                f"revision {buffer.last}"
            )
        self.session = self._session(buffer, None)
        # If only one revision was missed, the new snapshot contains it.
        if (buffer.history, buffer.last) != (ended.buffer.history, last + 1):
            self._report_gap(cause)

    def _report_late(self, changes: ChangeFile) -> None:
        if changes.since != self._late_since:  # a long backlog spans several files
            self._late_since = changes.since
            since = times.format_time(changes.since)
            self._report_gap(
                f"the changes since {since} arrived late, so their times are unknown. "
                "To restore this period, use --revision instead of --at"
            )

    def _report_gap(self, cause: str) -> None:
        self.gaps += 1
        self.errors.record("the archive has a new gap", cause)

    # -- writing -----------------------------------------------------------------------------------------------------

    def _wait(self) -> None:
        """Wait for one second, or until the buffer is full."""
        if self.errors.why(ARCHIVE):  # while writes fail, the full buffer would end every wait immediately
            self.stopped.wait(WRITE_SECONDS)
            return
        buffer = self.session.buffer
        with buffer.changed:
            buffer.changed.wait_for(lambda: buffer.bytes >= FULL_BYTES or self.stopped.is_set(), WRITE_SECONDS)

    def _write(self) -> None:
        self.writer.write(self.session.buffer)
        if self.session.has_base:
            self.safe_until = self.writer.safe_until


def _last_changes(archive: Archive) -> bytes:
    """Return the last archived changes as a WatchResponse, which is used to recognize the source's history."""
    for changes in reversed(archive.timeline.runs[-1]):
        if changes.last >= changes.first:
            return [block.changes for _, block in archive.blocks(changes) if block.changes][-1]
    return b""
