"""One writer for a bucket: an object that its holder renews with conditional writes.

Another machine takes it over after watching it stand still, so no two clocks are ever compared.
"""

from __future__ import annotations

import json
import os
import secrets
import socket
import time
from collections.abc import Callable
from contextlib import suppress
from threading import Lock
from typing import TYPE_CHECKING, NamedTuple

from ...errors import ArchiveInUse, BackupError, FileGone, ForeignArchive
from ..storage import LOCK
from .objects import Objects

if TYPE_CHECKING:
    from obstore import UpdateVersion

SECONDS = 30.0
RENEWALS = 6
"""The lock is renewed so many times within its seconds."""
ATTEMPTS = 3


class Holder(NamedTuple):
    """The content of the lock: ``writer`` outlives a restart, ``run`` does not.  With 0 ``seconds`` it is free."""

    writer: str
    run: str
    process: str
    seconds: float
    renewal: int = 0


class BucketLock:
    """The lock of one run of ``writer``.  ``tell`` hears why ``acquire`` waits."""

    def __init__(self, objects: Objects, writer: str, tell: Callable[[str], object]) -> None:
        self._objects = objects
        self._tell = tell
        self._own = Holder(writer, secrets.token_hex(16), f"process {os.getpid()} on {socket.gethostname()}", SECONDS)
        self._due = 0.0
        self._renewing = Lock()

    def acquire(self) -> None:
        """Raises ArchiveInUse, BackupError, OSError."""
        for _ in range(ATTEMPTS):  # the last renewal of a killed run may still arrive
            holder, version = self._read()
            if holder and holder.writer != self._own.writer and holder.seconds:
                self._outwait(holder)
            if self._write(version):
                return self._refuse_unconditional()
        raise ArchiveInUse(f"{self._objects.url} is being claimed by another process")

    def hold(self) -> None:
        """Make sure of the lock before a write.  Raises ArchiveInUse when it is lost, OSError when that is unknown."""
        with self._renewing:
            if not self._own.seconds:
                raise ArchiveInUse(f"{self._objects.url} is not claimed any more")
            if time.monotonic() >= self._due:
                self._renew()

    def release(self) -> None:
        """Let the next writer begin at once; if that fails it has to wait."""
        with self._renewing, suppress(OSError, BackupError):
            self._own = self._own._replace(seconds=0)
            self._renew()

    def _renew(self) -> None:
        holder, version = self._read()
        if holder is None or holder.run != self._own.run:
            cause = f"{holder.process} has taken it over" if holder else "its lock was removed"
            raise ArchiveInUse(f"{self._objects.url} is not written to any more: {cause}")
        if not self._write(version):
            raise OSError(f"{self._objects.url}/{LOCK} changed while it was renewed")

    def _outwait(self, holder: Holder) -> None:
        self._tell(f"{holder.process} has the archive: waiting up to {holder.seconds:g} s to see whether it lives")
        for _ in range(RENEWALS):
            time.sleep(holder.seconds / RENEWALS)
            present, _ = self._read()
            if present is None or not present.seconds:
                return
            if present != holder:
                raise ArchiveInUse(f"{self._objects.url} is written to by {present.process} already")

    def _refuse_unconditional(self) -> None:
        never: UpdateVersion = {"e_tag": f'"{0:032}"', "version": "1"}
        if any(self._objects.swap(LOCK, self._content(), version) for version in (None, never)):
            self.release()
            raise BackupError(f"{self._objects.url} ignores conditional writes, so it cannot keep a second writer out")

    def _write(self, version: UpdateVersion | None) -> bool:
        begun = time.monotonic()
        self._own = self._own._replace(renewal=self._own.renewal + 1)  # other bytes make another version
        is_written = self._objects.swap(LOCK, self._content(), version) or self._read()[0] == self._own
        if is_written:
            self._due = begun + self._own.seconds / RENEWALS
        return is_written

    def _content(self) -> bytes:
        return json.dumps(self._own._asdict()).encode() + b"\n"

    def _read(self) -> tuple[Holder | None, UpdateVersion | None]:
        try:
            data, version = self._objects.get(LOCK)
            is_of_a_folder = data.strip().isdigit()  # the archive was copied here
            return None if is_of_a_folder else Holder(**json.loads(data)), version
        except FileGone:
            return None, None
        except (ValueError, TypeError):
            raise ForeignArchive(f"{self._objects.url}/{LOCK} is not the lock of an archive") from None
