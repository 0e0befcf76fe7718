"""Builds a new base snapshot from a backup archive.

A base snapshot is a full copy of the data, from which a restore starts. The build runs in a child process so that its
CPU and memory usage does not delay the backup. The command line is:

    python -m pyetcd.cli.backup.build_base_snapshot ARCHIVE TIMELINE REVISION TIMESTAMP FILE

The child process reads the archive's encryption key from standard input, in hex. It writes the data as of REVISION to
FILE, and prints the snapshot's compact revision. TIMESTAMP is the snapshot's time, as Unix time in milliseconds.

An archive can hold several numbered sequences of revisions, called timelines (see backup/file_names.py). TIMELINE is
the number of the timeline that contains REVISION.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from errno import ENOSPC
from pathlib import Path
from subprocess import PIPE

from pyetcd.backup.archive import Archive
from pyetcd.backup.errors import BackupError
from pyetcd.backup.file_names import BaseSnapshot
from pyetcd.backup.recording.retention import DISK_FULL
from pyetcd.backup.restore_point import open_restore_point
from pyetcd.backup.storage.location import ArchiveLocation
from pyetcd.backup.storage.storage import Storage
from pyetcd.cli.backup.restore_point import to_server_state
from pyetcd.command_line.termination import keep_interrupts
from pyetcd.launch.python_subprocess import python_module
from pyetcd.launch.temporary_process import start_process
from pyetcd.server.datadir.state_at_revision import save_past_state

NICE = 10
DISK_FULL_STATUS = 3
"""The exit status of the child process if the disk is full."""


class BaseSnapshotBuilder:
    """Builds base snapshots (the full copies from which a restore starts) in a child process, one at a time."""

    def __init__(self, archive: str, key: bytes = b"") -> None:
        self._key = key
        self.archive = archive
        self._process: subprocess.Popen[str] | None = None

    def __call__(self, base: BaseSnapshot, target: Path) -> int:
        """Write a snapshot file in a child process, and return the snapshot's compact revision.

        Args:
            base: The description of the snapshot to build, including its revision and time.
            target: The path of the file to write.

        Raises:
            OSError: If the disk is full, or if the child process cannot be started.
            BackupError: If the child process fails for any other reason.
        """
        argv = [str(each) for each in (self.archive, base.timeline, base.revision, base.timestamp, target)]
        command = [*python_module(__name__), *argv]
        with start_process(command, stdin=PIPE, stdout=PIPE, stderr=PIPE, text=True) as self._process:
            printed, problem = self._process.communicate(self._key.hex())
        if self._process.returncode == DISK_FULL_STATUS:
            raise OSError(ENOSPC, os.strerror(ENOSPC), str(target))
        if self._process.returncode:
            cause = problem.strip().rpartition("\n")[2] or "the child process was killed"
            raise BackupError(f"failed to build a new snapshot from the archived changes: {cause}")
        return int(printed)

    def stop(self) -> None:
        """Terminate the child process if it is running."""
        if self._process is not None:
            self._process.terminate()


def build_snapshot(storage: Storage, timeline: int, revision: int, timestamp: int, target: Path) -> int:
    """Write a snapshot of the data at ``revision`` to the file ``target``, and return the snapshot's compact revision.

    An archive can hold several numbered sequences of revisions, and ``timeline`` selects the sequence. ``timestamp`` is
    the snapshot's time, as Unix time in milliseconds.

    The snapshot omits the old key versions that the source cluster had already compacted.
    """
    archive = Archive(storage)
    with open_restore_point(archive, archive.catalog.plan_restore(revision, timeline, timestamp)) as found:
        save_past_state(to_server_state(found, omit_compacted=True), target)
    return found.compacted


if __name__ == "__main__":
    os.nice(NICE)
    # SystemExit removes the temporary files.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("the child process received SIGTERM"))
    place, history, revision, moment, file = sys.argv[1:]
    with keep_interrupts():
        storage = ArchiveLocation(place, bytes.fromhex(sys.stdin.read())).open_for_reading()
        try:
            print(build_snapshot(storage, int(history), int(revision), int(moment), Path(file)))
        except BackupError as problem:
            sys.exit(str(problem))
        except OSError as problem:
            sys.exit(DISK_FULL_STATUS if problem.errno in DISK_FULL else str(problem))
