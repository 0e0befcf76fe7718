"""Implement ``pyetcd backup run``, which watches a cluster and writes its changes to an archive once a second.

The backup keeps all of its state in the archive. If the backup process is killed, the next process resumes after the
archive's last file. Any gap can be detected from the file names.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from threading import Event

from pyetcd.remote_cluster.change_stream import WatchCompacted
from pyetcd.remote_cluster.recent_errors import ErrorTracker

from .. import time_format
from ..archive import Archive
from ..errors import CorruptArchive
from ..file_names import ChangeFile
from ..gaps import CAUSES, Gap, GapKind, find_gaps
from ..manifest import SourcePosition
from ..storage.storage import Storage
from ..time_to_revision import RevisionTimestamp
from .buffer import FULL_BYTES, ChangeBuffer
from .change_file_writer import ChangeFileWriter
from .cluster_id_guard import PinnedClient
from .jump_tolerant_clock import BACKWARD_HOLD_MILLISECONDS, FORWARD_HOLD_MILLISECONDS, RecordingClock
from .manifest_updater import ManifestUpdater
from .resume import repair_end, resume_point
from .watch_session import Session, SessionContext, SnapshotInfo

WRITE_SECONDS = 1.0
WRITE_TASK = "writing to the archive"


class Recorder:
    """Continuously backs up one cluster to an archive.

    The constructor raises BackupError or OSError if the archive cannot be read, and ClusterError if the cluster is
    unreachable.

    Args:
        cluster_id: The cluster's ID.
        storage: The archive's storage, which the caller must have locked for writing.
        describe_snapshot: A function that reads a snapshot file and returns its SnapshotInfo.

    Attributes:
        gap_count: The number of periods that cannot be restored. The count includes the gaps from before startup.
        safe_until: The latest restorable time that has been written to ``storage``, as Unix time in milliseconds.
        is_readable: False while the archive cannot be opened, in which case nothing can be restored.
    """

    def __init__(
        self,
        source: PinnedClient,
        cluster_id: int,
        storage: Storage,
        manifest_updater: ManifestUpdater,
        describe_snapshot: Callable[[Path], SnapshotInfo],
        errors: ErrorTracker,
        stopped: Event,
    ) -> None:
        self.storage = storage
        self.manifest_updater = manifest_updater
        self.errors = errors
        self.stopped = stopped
        self.clock = RecordingClock(self._report_jump)
        self.writer = ChangeFileWriter(storage, self._report_late)
        self.gap_count = 0
        self.safe_until = 0
        self.is_readable = True
        self._context = SessionContext(source, cluster_id, storage, self.clock, describe_snapshot, errors)
        self._is_clock_changed = False
        self._late_since = 0
        self.session = self._resume_session()

    def run(self, on_progress: Callable[[], object]) -> None:
        """Run the backup until ``stopped`` is set. ``on_progress`` is called about once a second."""
        while not self.stopped.is_set():
            self._wait()
            self.errors.attempt(WRITE_TASK, self._write)
            self._is_clock_changed |= self.clock.was_changed
            if self.session.fatal_error or self._is_clock_changed:
                self.errors.attempt("resuming the backup after a gap", self._start_next_session)
            on_progress()
        self.session.stop()
        self._write()
        on_progress()

    def report_gap(self, cause: str) -> None:
        """Report a new gap in the backup archive by logging ``cause`` and incrementing the gap counter."""
        self.gap_count += 1
        self.errors.record("the archive has a new gap", cause)

    # -- sessions ----------------------------------------------------------------------------------------------------

    def _resume_session(self) -> Session:
        """Return a backup session that resumes after the archive's last file, or that starts a new backup."""
        archive = repair_end(Archive(self.storage), self._report_corrupt_end)
        catalog, resumed = archive.catalog, resume_point(archive)
        self.gap_count = len(find_gaps(catalog))
        if resumed is None:
            return self._new_timeline(catalog.newest_timeline + 1)
        buffer, base = resumed
        if not self.clock.continue_from(buffer.start_mark.timestamp):
            session = self._new_timeline(buffer.timeline + 1)
            self.report_gap(
                f"{CAUSES[GapKind.CLOCK]}. The archive ends at {time_format.format_time(buffer.start_mark.timestamp)}"
            )
            return session
        return Session(self._context, buffer, base, catalog.manifest.source)

    def _new_timeline(self, timeline: int, previous_end: int = 0) -> Session:
        """Return a Session that records a new timeline, beginning at the source cluster's current revision.

        A timeline is a separate sequence of revisions. A new timeline is needed in three cases:

        - The archive is new, or has nothing to resume from.
        - The source cluster was restored from an older backup.
        - The system clock was changed.

        Args:
            timeline: The number of the new timeline.
            previous_end: The time at which the previous timeline ended. Pass this argument only if the source cluster
                was restored.
        """
        mark = RevisionTimestamp(self.clock(), self._context.source.revision())
        # After a restore, the new timeline starts exactly when the previous timeline ended. The matching times are how
        # ``find_gaps`` tells a restore from a clock change.
        start_mark = RevisionTimestamp(previous_end, 0) if previous_end else mark
        return Session(self._context, ChangeBuffer(timeline, mark.revision, start_mark), None, SourcePosition())

    def _start_next_session(self) -> None:
        """Stop the current Session, write its remaining data, and start a new Session.

        A Session records one gapless range of revisions. Call this method in any of these cases:

        - The system clock was changed.
        - The source cluster was restored from an older backup.
        - A compaction canceled the backup's watch.

        Raises OSError if the archive cannot be written, and ClusterError or grpc.RpcError if a request to the cluster
        fails.
        """
        ended, ending = self.session, self.session.fatal_error
        ended.stop()
        self.writer.write(ended.buffer, is_final=True)
        timeline, last, start_mark = ended.buffer.timeline, ended.buffer.last, ended.buffer.start_mark
        if self._is_clock_changed:
            self.clock.reset()
            self.safe_until = min(self.safe_until, self.clock())
            self.session, self._is_clock_changed = self._new_timeline(timeline + 1), False
            self.report_gap(CAUSES[GapKind.CLOCK])
        elif isinstance(ending, WatchCompacted):
            buffer = ChangeBuffer(timeline, ending.compact_revision, start_mark)
            self.session = Session(self._context, buffer, None, ended.guard.position)
            if buffer.last > last + 1:  # If only one revision was missed, the new snapshot contains it.
                self.report_gap(Gap(0, 0, GapKind.COMPACTED, timeline, last + 1, buffer.last - 1).cause)
        else:
            self.session = self._new_timeline(timeline + 1, start_mark.timestamp)
            self.report_gap(f"{CAUSES[GapKind.RESTORED]} at revision {self.session.buffer.last}")
        if ending:
            self._late_since = start_mark.timestamp  # The first changes after a gap always count as late.

    def _report_late(self, changes: ChangeFile) -> None:
        if changes.since != self._late_since:  # a long backlog spans several files
            self._late_since = changes.since
            since = time_format.format_time(changes.since)
            self.report_gap(
                f"the backup fell behind the cluster at {since}, so the times of the delayed changes are unknown. To "
                "restore to a point during the delay, use --revision instead of --at"
            )

    def _report_jump(self, milliseconds: int) -> None:
        hold = time_format.format_duration(
            FORWARD_HOLD_MILLISECONDS if milliseconds > 0 else BACKWARD_HOLD_MILLISECONDS
        )
        self.errors.record(
            f"the system clock jumped {'forward' if milliseconds > 0 else 'back'} by "
            f"{time_format.format_duration(abs(milliseconds))}",
            f"the backup ignores this clock jump for {hold}. If the new time is wrong, correct the system clock "
            "within that period. If the new time is right, no action is needed. The backup then accepts the new time "
            "and starts a new timeline (a separate part of the archive)",
        )

    def _report_corrupt_end(self, file: ChangeFile, damage: CorruptArchive) -> None:
        self.manifest_updater.forget_file(file.name)
        self.errors.record(
            "the end of the archive is corrupt, so the backup is automatically removing the corrupt data and reading "
            "those changes from the cluster again",
            damage,
        )

    # -- writing -----------------------------------------------------------------------------------------------------

    def _wait(self) -> None:
        """Wait for one second, or until the buffer is full."""
        if self.errors.stall_reason(WRITE_TASK):  # while writes fail, the full buffer would end every wait immediately
            self.stopped.wait(WRITE_SECONDS)
            return
        buffer = self.session.buffer
        with buffer.changed:
            buffer.changed.wait_for(lambda: buffer.bytes >= FULL_BYTES or self.stopped.is_set(), WRITE_SECONDS)

    def _write(self) -> None:
        try:
            self.writer.write(self.session.buffer)
        finally:
            self._update_safe_until()

    def _update_safe_until(self) -> None:
        base, limit, written = self.session.base, self.session.restorable_until, self.writer.newest_mark
        if not self.is_readable:
            self.safe_until = 0
        elif base and written.history == base.timeline and written.revision >= base.oldest:
            self.safe_until = written.until
        elif limit is not None:
            self.safe_until = min(self.safe_until, limit)
