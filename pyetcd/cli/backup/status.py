"""Reports the progress of a backup as a status line and as Prometheus metrics."""

from __future__ import annotations

import shutil
import sys
import time
from collections.abc import Iterator

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from pyetcd.backup.recording.recorder import Recorder
from pyetcd.backup.storage.spool import Spool
from pyetcd.backup.time_format import format_time
from pyetcd.cli.backup.logger import PlainLog
from pyetcd.command_line.terminal import can_redraw
from pyetcd.go_compat.sizes import human_bytes

LOG_INTERVAL_SECONDS = 600.0
"""The interval between status lines if the status line cannot be redrawn."""
UPLOAD_LAG_MILLISECONDS = 3000
"""The upload lag above which the status line shows the size of the spool."""


class BackupStatus(Collector):
    """The progress of a backup.

    Data counts as restorable only after it has reached the archive. Data that waits in the local upload queue (the
    spool) does not count.
    """

    def __init__(self, recorder: Recorder, spool: Spool | None, log: PlainLog) -> None:
        self.recorder = recorder
        self.spool = spool
        self.log = log
        self._due = 0.0
        self._phase = (False, False)

    @property
    def safe_until(self) -> int:
        return (self.spool or self.recorder).safe_until

    @property
    def waiting_bytes(self) -> int:
        return self.spool.waiting_bytes if self.spool else 0

    def report(self) -> None:
        """Update the status line if the backup runs in the foreground of a terminal.

        Otherwise, log the status periodically and whenever the backup enters a new phase.
        """
        phase = self.recorder.session.base is not None, bool(self.safe_until)
        if can_redraw(sys.stderr):
            line = self._line()[: shutil.get_terminal_size().columns - 1]
            print(f"\r\033[K{line}", end="", file=sys.stderr, flush=True)
        elif time.monotonic() >= self._due or phase != self._phase:
            self.log.info(self._line())
            self._due, self._phase = time.monotonic() + LOG_INTERVAL_SECONDS, phase

    def report_shutdown(self) -> None:
        archive = self.recorder.storage
        if self.safe_until:
            self.log.info(f"backup stopped; the archive {archive} is restorable up to {format_time(self.safe_until)}")
        else:
            self.log.info(f"backup stopped; the archive {archive} has no new restorable data")
        if self.spool and self.waiting_bytes:
            self.log.warn(
                f"{human_bytes(self.waiting_bytes)} of data is still queued in {self.spool.local} and will be "
                "uploaded when the backup starts again"
            )

    def _line(self) -> str:
        recorder, session = self.recorder, self.recorder.session
        if session.base is None:
            done = human_bytes(session.progress.done)
            return f"downloading a full snapshot ({done} so far); received changes up to revision {session.buffer.last}"
        safe = f"safe until {format_time(self.safe_until)}" if self.safe_until else "no new restorable data yet"
        if recorder.safe_until - self.safe_until > UPLOAD_LAG_MILLISECONDS:
            safe += f", {human_bytes(self.waiting_bytes)} to upload"
        gaps = f"{recorder.gap_count or 'no'} gap{'' if recorder.gap_count == 1 else 's'}"
        return f"{safe}, revision {session.buffer.last}, {human_bytes(recorder.writer.bytes_written)} written, {gaps}"

    def collect(self) -> Iterator[Metric]:
        recorder = self.recorder
        for name, text, value in (
            (
                "safe_until_timestamp_seconds",
                "Latest restorable time, as Unix time in seconds.",
                self.safe_until / 1000,
            ),
            ("revision", "Latest revision received from the source cluster.", recorder.session.buffer.last),
            (
                "gaps",
                "Number of gaps (periods that cannot be restored by time) found in the archive at startup or since "
                "then.",
                recorder.gap_count,
            ),
            ("spool_bytes", "Size of the files that are queued for upload, in bytes.", self.waiting_bytes),
            (
                "standstills",
                "Number of the backup's background tasks that are currently stalled by an error.",
                len(recorder.errors.stalls()),
            ),
        ):
            yield GaugeMetricFamily(f"pyetcd_backup_{name}", text, value)
        yield CounterMetricFamily(
            "pyetcd_backup_written_bytes",
            "Total size of the changes written to the archive, in bytes. Snapshots are not included.",
            recorder.writer.bytes_written,
        )
