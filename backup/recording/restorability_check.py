"""Check continuously that the archive can restore its newest revision, and request a new snapshot if it cannot."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from contextlib import suppress

from pyetcd.remote_cluster.supervised_thread import SupervisedThread

from ..archive import Archive
from ..errors import ArchiveFileMissing, ArchiveMismatch, CorruptArchive
from ..file_names import BaseSnapshot, ChangeFile
from ..gaps import GapKind, find_gaps
from ..restorable_ranges import Catalog
from ..storage.spool import Spool
from ..storage.storage import Storage
from .recorder import Recorder

DIRECTORY_SECONDS, BUCKET_SECONDS = (3.0, 10.0), (10.0, 6 * 3600.0)
"""The minimum intervals between listings and between checksum verifications. A bucket charges for each request."""
MAX_LISTING_SECONDS = 100.0
IDLE_FACTOR = 100
"""Each task pauses at least this many times as long as it ran, so that a large archive uses little CPU time."""


class RestorabilityChecker:
    """Checks in the background that the archive can still restore its newest revision.

    One thread looks for missing files. Another thread verifies the checksums of the files that the restore would read.

    Args:
        storage: The directory or bucket that holds the archive.
        spool: The local queue of files that have not been uploaded yet, or None if the archive is a directory.
    """

    def __init__(self, storage: Storage, spool: Spool | None, recorder: Recorder) -> None:
        self._storage = storage
        self._spool = spool
        self._recorder = recorder
        self._corrupt: dict[str, str] = {}
        self._known_gaps: set[tuple[GapKind, int, int]] | None = None
        self._has_verified = False
        listing, verifying = BUCKET_SECONDS if spool else DIRECTORY_SECONDS
        self._threads = [
            _ThrottledTask(
                "checking that the archive is complete", self.check_listing, recorder, listing, MAX_LISTING_SECONDS
            ),
            _ThrottledTask(
                "verifying the archive's checksums", self.verify_files, recorder, verifying, max(verifying, 3600)
            ),
        ]

    def start(self) -> None:
        for each in self._threads:
            each.start()

    def stop(self) -> None:
        for each in self._threads:
            each.stop()
        self._threads[0].has_ended(1)

    def check_listing(self) -> None:
        """List the archive, report new gaps, and update the manifest.

        If the newest revision cannot be restored because a file is missing or corrupt, a new snapshot is requested.

        Raises BackupError if the archive cannot be opened, or if this process has lost the archive's lock. Raises
        OSError if a storage operation fails.
        """
        session, written = self._recorder.session, self._recorder.writer.newest_file
        base, catalog = session.base, self._list()
        if self._new_gaps(catalog) or (base and not _can_restore(catalog, base, written)):
            catalog = self._list()  # A listing can miss a file that is being created.
            self._report(catalog)
            if base and session.base is base and not _can_restore(catalog, base, written):
                ranges = catalog.restorable_ranges()
                problem = next(reversed(self._corrupt.values()), f"a file is missing from {self._storage}")
                session.replace_base(problem, ranges[-1].until if ranges else 0)
        self._recorder.manifest_updater.save()

    def verify_files(self) -> None:
        """Verify the checksums of the files that are needed to restore the newest revision.

        The first call skips the snapshot, which the session verifies at startup.

        This method does not raise an error for a corrupt file. The next call to ``check_listing`` reports that file.

        Raises BackupError if the archive cannot be opened, and OSError if a file cannot be read.
        """
        archive = Archive(self._storage)
        timeline, revision = archive.catalog.newest_position
        if plan := next(archive.catalog.plans(revision, timeline), None):
            snapshots = [plan.base] * self._has_verified
            files: Iterable[BaseSnapshot | ChangeFile] = [*snapshots, *filter(plan.needs, plan.changes)]
            for file in files:
                try:
                    with suppress(ArchiveFileMissing):  # The file was merged, or the next listing will lack it.
                        archive.verify(file)
                except CorruptArchive as damage:
                    self._corrupt[file.name] = str(damage)
        self._has_verified = True

    def _list(self) -> Catalog:
        """List the intact files in the archive and in the upload queue, and return them as a ``Catalog`` object."""
        recorder = self._recorder
        queued = self._spool.local.queued_sizes() if self._spool else {}  # This order cannot miss a file in transit.
        try:
            names = queued.keys() | recorder.manifest_updater.refresh(recorder.session.guard.position).keys()
        except (ArchiveMismatch, CorruptArchive):
            recorder.is_readable = False
            raise
        recorder.is_readable = True
        for name in self._corrupt.copy().keys() - names:
            del self._corrupt[name]
        manifest = recorder.manifest_updater.manifest._replace(is_stopped=True)
        return Catalog(names - self._corrupt.copy().keys(), None, manifest)

    def _new_gaps(self, catalog: Catalog) -> dict[tuple[GapKind, int, int], str]:
        gaps = {(each.kind, each.timeline, each.first): each.cause for each in find_gaps(catalog) if each.is_file_loss}
        if self._known_gaps is None:  # The recorder has counted the gaps that existed at startup.
            self._known_gaps = set(gaps)
        return {gap: cause for gap, cause in gaps.items() if gap not in self._known_gaps}

    def _report(self, catalog: Catalog) -> None:
        gaps = self._new_gaps(catalog)
        self._known_gaps = (self._known_gaps or set()) | gaps.keys()
        for cause in gaps.values():
            self._recorder.report_gap(cause)


def _can_restore(catalog: Catalog, base: BaseSnapshot, written: ChangeFile | None) -> bool:
    """Return whether the archive can restore the newest revision that this process has saved.

    Args:
        catalog: The catalog of the archive's files.
        base: The snapshot that the running backup builds on. A restore from an older snapshot does not count.
        written: The last change file that this process wrote, or None.
    """
    revision = max(base.revision, written.last if written and written.timeline == base.timeline else 0)
    return any(
        plan.base.timestamp >= base.timestamp and not any(map(plan.needs, catalog.losses.empty_files))
        for plan in catalog.plans(revision, base.timeline)
    )


class _ThrottledTask(SupervisedThread):
    """A background thread that repeats a task, with a pause after each run.

    To limit CPU usage, the pause is proportional to the time that the task took. ``min_pause`` and ``max_pause`` are
    the shortest and the longest pause in seconds. A failed task is retried within a few seconds.
    """

    def __init__(
        self, name: str, step: Callable[[], object], recorder: Recorder, min_pause: float, max_pause: float
    ) -> None:
        super().__init__(name, step, recorder.errors)
        self._min_pause, self._max_pause = min_pause, max_pause

    def run_once(self) -> float:
        started = time.monotonic()
        super().run_once()
        if self.stall_reason:
            return min(self._min_pause, BUCKET_SECONDS[0])
        return max(self._min_pause, min(self._max_pause, IDLE_FACTOR * (time.monotonic() - started)))
