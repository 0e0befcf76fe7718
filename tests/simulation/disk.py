"""A simulated disk that tracks which writes have been synced.

The simulated process works with real files in a directory, and those files represent the page cache. For each file, the
disk also records the synced content and the later changes. A power loss keeps the synced content, and keeps either no
unsynced sectors or a random subset of them. Operations take simulated time. An injected error interrupts an operation
partway through.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import dataclass, field
from errno import EIO, ENOSPC
from itertools import pairwise
from math import inf
from pathlib import Path
from random import Random

from pyetcd.storage.file_ops import FileOps
from tests.simulation.clock import Killed, Loop

SECTOR = 512
DEFAULT_LATENCY = 0.001


@dataclass
class Change:
    """A write of ``data`` at ``offset``, or a truncation to ``offset`` if ``data`` is None.

    ``made`` is the time at which the change reached the page cache. ``synced`` is the time at which it became durable.
    """

    offset: int
    data: bytes | None
    made: float
    synced: float = inf

    def apply_to(self, content: bytearray) -> None:
        if self.data is None:
            del content[self.offset :]
            content.extend(bytes(self.offset - len(content)))
        else:
            content.extend(bytes(max(0, self.offset - len(content))))
            content[self.offset : self.offset + len(self.data)] = self.data

    def tear(self, content: bytearray, random: Random) -> None:
        """Apply a random subset of the change's sectors, to simulate a torn write during a power loss."""
        if self.data is None:
            if random.random() < 0.5:
                self.apply_to(content)
            return
        start, end = self.offset, self.offset + len(self.data)
        boundaries = [start, *range(start - start % SECTOR + SECTOR, end, SECTOR), end]
        for low, high in pairwise(boundaries):
            if random.random() < 0.5:
                Change(low, self.data[low - start : high - start], self.made).apply_to(content)


@dataclass
class File:
    """The on-disk state of one file. The open descriptor prevents reuse of the inode number."""

    descriptor: int
    synced: bytearray
    changes: list[Change] = field(default_factory=list)

    def add(self, change: Change, now: float) -> Change:
        while self.changes and self.changes[0].synced <= now:
            self.changes.pop(0).apply_to(self.synced)
        self.changes.append(change)
        return change

    def after_power_cut(self, when: float, random: Random | None) -> bytes:
        content = bytearray(self.synced)
        for change in self.changes:
            if change.synced <= when:
                change.apply_to(content)
            elif random is not None and change.made <= when:
                change.tear(content, random)
        return bytes(content)


@dataclass
class DirectoryVersion:
    """One version of the directory tree, with the times at which that version was created and synced."""

    files: dict[str, File]
    made: float
    synced: float = inf


def close_files_in(directory: Path, kept: Collection[int] = ()) -> None:
    """Close every descriptor, except those in ``kept``, that this process has open in ``directory``."""
    for name in os.listdir("/proc/self/fd"):
        with suppress(FileNotFoundError):  # The descriptor of the listing itself is closed by now.
            if os.readlink(f"/proc/self/fd/{name}").startswith(str(directory)) and int(name) not in kept:
                os.close(int(name))


class Disk(FileOps):
    """Implements the file operations of one node in ``directory``. The disk outlives the node's processes."""

    def __init__(self, directory: Path) -> None:
        super().__init__()
        self.directory = directory
        self.latency: Callable[[], float] = lambda: DEFAULT_LATENCY
        self.stalled_until = 0.0
        self.is_full = False
        self.operations = self.removals = 0
        self._scheduled_errors: dict[int, BaseException] = {}
        directory.mkdir(parents=True)
        self._reset()

    def mount(self, loop: Loop) -> None:
        """Attach the disk to the event loop of a new process."""
        self.loop = loop
        # A job runs ahead of the clock, so the new process can see a rename that the killed one had not reached yet.
        # The syncs that preceded that rename must have finished as well.
        renamed = max(names.made for names in self._names)
        for file in self._files.values():
            for change in file.changes:
                if loop.clock.time < change.synced <= renamed:
                    change.made = change.synced = loop.clock.time

    def _reset(self) -> None:
        """Treat all existing files as synced."""
        self._files: dict[int, File] = {}
        self._names = [DirectoryVersion(self._scan_files(), 0.0, 0.0)]

    # -- faults -----------------------------------------------------------------------------------------------------

    def fail(self, operation: int, error: BaseException | None = None) -> None:
        """Make a future operation fail partway through. ``operation`` is 1 for the next operation, 2 for the second.

        Only one failure can be scheduled at a time. If the truncation after a failed write also failed, the file could
        have any content.
        """
        self._scheduled_errors = {self.operations + operation: error or OSError(EIO, os.strerror(EIO))}

    def heal(self) -> None:
        self._scheduled_errors.clear()
        self.stalled_until = 0.0
        self.is_full = False
        self.latency = lambda: DEFAULT_LATENCY

    def close_all(self) -> None:
        """Close the process's files, which releases their locks. Unsynced writes stay in the page cache."""
        self._scheduled_errors.clear()
        close_files_in(self.directory, {file.descriptor for file in self._files.values()})

    def cut_power(self, when: float, random: Random | None) -> None:
        """Keep only the data that was synced by ``when``. With ``random``, also keep a random part of the rest."""
        surviving = self.after_power_cut(when, random)
        for file in self._files.values():
            os.close(file.descriptor)
        shutil.rmtree(self.directory)
        self.directory.mkdir()
        for name, content in surviving.items():
            path = self.directory / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)
        self._reset()

    def corrupt(self, pattern: str, random: Random) -> None:
        """Flip one bit in the last file that matches ``pattern``. Call this method after a power loss."""
        path = max(self.directory.rglob(pattern))
        content = bytearray(path.read_bytes())
        at = random.choice([at for at, byte in enumerate(content) if byte])
        content[at] ^= 1 << random.randrange(8)
        path.write_bytes(content)
        for file in self._files.values():
            os.close(file.descriptor)
        self._reset()

    def after_power_cut(self, when: float, random: Random | None) -> dict[str, bytes]:
        possible = [names for names in self._names[self._last_synced_version(when) :] if names.made <= when]
        names = possible[0] if random is None else random.choice(possible)
        return {name: file.after_power_cut(when, random) for name, file in names.files.items()}

    def _last_synced_version(self, when: float) -> int:
        """Return the index of the latest directory tree that was synced by ``when``."""
        return max(at for at, names in enumerate(self._names) if names.synced <= when)

    # -- Files ------------------------------------------------------------------------------------------------------

    def write(self, fd: int, data: bytes, offset: int) -> None:
        """Write ``data``. An injected error occurs before the sync, when half or all of the data is written."""
        written = len(data) // (1 + self.operations % 2)
        change = self._change(fd, offset, data[:written])
        os.pwrite(fd, data[:written], offset)
        self._operation()
        change.data = data
        os.pwrite(fd, data[written:], offset + written)
        if self.durable:
            change.synced = self.loop.running.now()

    def sync(self, fd: int) -> None:
        self._operation()
        if self.durable:
            for change in self._file(fd).changes:
                change.synced = min(change.synced, self.loop.running.now())

    def sync_directory(self, path: str) -> None:
        self._operation()
        if os.path.basename(path) == "snap":  # No restart reads these files, and this sync must not cover the WAL.
            return
        self._names = self._names[self._last_synced_version(self.loop.clock.time) :]
        now = self.loop.running.now()
        self._names.append(DirectoryVersion(self._scan_files(), now, now))

    def allocate(self, fd: int, size: int) -> None:
        if self.is_full:
            raise OSError(ENOSPC, os.strerror(ENOSPC))
        self.truncate(fd, max(size, os.fstat(fd).st_size))

    def truncate(self, fd: int, size: int) -> None:
        self._operation(0.0)
        self._change(fd, size, None)
        os.ftruncate(fd, size)

    def rename(self, source: str, target: str) -> None:
        self._operation(0.0)
        super().rename(source, target)
        self._names.append(DirectoryVersion(self._scan_files(), self.loop.running.now()))

    def remove(self, path: str) -> None:
        self._operation(0.0)
        super().remove(path)
        self.removals += path.endswith(".wal")
        self._names.append(DirectoryVersion(self._scan_files(), self.loop.running.now()))

    def write_file(self, path: str, data: bytes, mode: int = 0o600) -> None:
        fd = os.open(path, os.O_WRONLY | os.O_CREAT, mode)
        try:
            self.truncate(fd, 0)
            self.write(fd, data, 0)
        finally:
            os.close(fd)

    def copy(self, source: str, target: str) -> None:
        with open(source, "rb") as old:
            self.write_file(target, old.read())

    # -- bookkeeping ------------------------------------------------------------------------------------------------

    def _operation(self, seconds: float | None = None) -> None:
        """Count an operation, simulate its latency, and raise the error that is scheduled for that operation."""
        if not self.loop.alive:
            raise Killed
        self.operations += 1
        thread = self.loop.running
        thread.spend(max(self.latency(), self.stalled_until - thread.now()) if seconds is None else seconds)
        if (error := self._scheduled_errors.pop(self.operations, None)) is not None:
            self.loop.alive = not isinstance(error, Killed)
            raise error

    def _change(self, fd: int, offset: int, data: bytes | None) -> Change:
        return self._file(fd).add(Change(offset, data, self.loop.running.now()), self.loop.clock.time)

    def _file(self, fd: int) -> File:
        number = os.fstat(fd).st_ino
        if number not in self._files:
            self._files[number] = self._open(f"/proc/self/fd/{fd}")
        return self._files[number]

    def _open(self, path: str) -> File:
        """Start tracking a file. Its current content, which is empty for a new file, counts as synced."""
        descriptor = os.open(path, os.O_RDONLY)
        return File(descriptor, bytearray(os.pread(descriptor, os.fstat(descriptor).st_size, 0)))

    def _scan_files(self) -> dict[str, File]:
        """Return the files that currently exist, by relative path."""
        found = {}
        for directory, _, names in os.walk(self.directory):
            for name in names:
                path = f"{directory}/{name}"
                number = os.stat(path).st_ino
                if number not in self._files:
                    self._files[number] = self._open(path)
                found[path[len(str(self.directory)) + 1 :]] = self._files[number]
        return found
