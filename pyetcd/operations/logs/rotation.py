"""Rotates a log file when it is full (``--enable-log-rotation``).

As in etcd, ``etcd.log`` is renamed to ``etcd-2026-01-02T15-04-05.000.log``. The newest ``maxbackups`` rotated files are
kept, unless they are older than ``maxage`` days. They are compressed with gzip if ``compress`` is set.
"""

from __future__ import annotations

import contextlib
import gzip
import json
import os
import select
import shutil
import stat
import threading
import time
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any

from pyetcd.errors import ConfigError
from pyetcd.storage.directory_handle import refers_to

_MEGABYTE = 1 << 20
_LAYOUT = "%Y-%m-%dT%H-%M-%S.%f"
_GZIP_SUFFIX = ".gz"
_DAY = 86400.0


@dataclass(frozen=True, slots=True)
class Rotation:
    """The value of ``--log-rotation-config-json``.

    ``maxsize`` is in megabytes, ``maxage`` is in days, and ``maxbackups`` is a number of files. Zero means no limit,
    except that a ``maxsize`` of zero means 100 MB.
    """

    maxsize: int = 0
    maxage: int = 0
    maxbackups: int = 0
    localtime: bool = False
    compress: bool = False

    @property
    def bytes(self) -> int:
        return (self.maxsize or 100) * _MEGABYTE


def parse_rotation(text: str) -> Rotation:
    """Parse the value of --log-rotation-config-json. Keys are case-insensitive, and unknown keys are ignored.

    If the value is invalid, this function raises ConfigError with etcd's message.
    """
    try:
        found = json.loads(text)
    except json.JSONDecodeError as error:
        raise ConfigError(f"improperly formatted log rotation config: {_syntax(error)}") from None
    if found is None:
        return Rotation()
    if not isinstance(found, dict):
        kind = _go_kind(found)
        raise ConfigError(
            f"invalid log rotation config: json: cannot unmarshal {kind} into Go value of type embed.logRotationConfig"
        )
    values: dict[str, Any] = {}
    for name, value in found.items():
        field = name.lower()
        if field in Rotation.__dataclass_fields__ and value is not None:
            _check(field, value)
            values[field] = value
    return Rotation(**values)


def _check(field: str, value: Any) -> None:
    wanted = "bool" if field in ("localtime", "compress") else "int"
    if type(value).__name__ != wanted:
        description = f"number {value}" if isinstance(value, float) else _go_kind(value)
        raise ConfigError(
            f"invalid log rotation config: json: cannot unmarshal {description} into Go struct field "
            f"logRotationConfig.Logger.{field} of type {wanted}"
        )


def _go_kind(value: Any) -> str:
    kinds = {str: "string", bool: "bool", int: "number", float: "number", list: "array", dict: "object"}
    return kinds[type(value)]


def _syntax(error: json.JSONDecodeError) -> str:
    """Approximate the message that Go's JSON decoder gives for a syntax error."""
    if error.pos >= len(error.doc.rstrip()):
        return "unexpected end of JSON input"
    where = "after top-level value" if error.msg == "Extra data" else "looking for beginning of value"
    return f"invalid character {error.doc[error.pos]!r} {where}"


class RotatingFile:
    """A log destination that writes to a rotating file, and creates the file's directory.

    ``rotation`` holds the rotation settings. A nonzero ``max_bytes`` overrides the file size limit in ``rotation``.
    Raises OSError if the file cannot be opened.
    """

    def __init__(self, path: str, rotation: Rotation, max_bytes: int = 0) -> None:
        self._max_bytes = max_bytes or rotation.bytes
        self._path = path
        self._rotation = rotation
        self._lock = threading.Lock()
        directory = os.path.dirname(path)
        if directory:
            os.makedirs(directory, 0o755, exist_ok=True)
        self._open(0o600)
        self._clean_up()

    def write(self, data: bytes) -> None:
        """Write a line. Errors are ignored, so that logging cannot stop the server."""
        with contextlib.suppress(OSError):
            self.append(data)

    def append(self, lines: bytes) -> None:
        """Write whole lines, after rotating the file if they would exceed its size limit.

        Raises OSError if the write fails, for example because the disk is full. A failed rotation is ignored.
        """
        with self._lock:
            if self._size and self._size + len(lines) > self._max_bytes:
                with contextlib.suppress(OSError):  # if rotation fails, keep appending to the old file
                    self._rotate()
            if self._is_stream:
                _write_to_stream(self._descriptor, lines)
                return
            written = 0
            try:
                while written < len(lines):
                    written += os.write(self._descriptor, lines[written:])
            except OSError:
                if written:  # A full disk must not leave half a line.
                    with contextlib.suppress(OSError):
                        os.ftruncate(self._descriptor, os.fstat(self._descriptor).st_size - written)
                raise
            self._size += written

    def follow_external_rotation(self) -> None:
        """Reopen the path if a tool such as logrotate has moved or deleted the file, and notice a truncation.

        Raises OSError if the file was deleted and a new file cannot be opened.
        """
        with self._lock:
            old, status = self._descriptor, os.fstat(self._descriptor)
            self._size = status.st_size
            if refers_to(self._path, old):
                return
            try:
                self._open(status.st_mode & 0o777)
            except OSError:
                if not status.st_nlink:
                    raise
            else:
                os.close(old)

    def close(self) -> None:
        with self._lock:
            os.close(self._descriptor)

    def _open(self, mode: int) -> None:
        # /dev/stdout cannot be opened if it is a socket, as under systemd, or a pipe that another user created.
        inherited = [each for each in (1, 2) if refers_to(self._path, each) and not os.path.isfile(self._path)]
        flags = os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC
        self._descriptor: int = os.dup(inherited[0]) if inherited else os.open(self._path, flags, mode)
        status = os.fstat(self._descriptor)
        self._is_stream: bool = not stat.S_ISREG(status.st_mode)
        self._size = status.st_size

    def _rotate(self) -> None:
        full = self._descriptor
        mode = os.fstat(full).st_mode & 0o777
        stem, extension = os.path.splitext(self._path)
        now = datetime.now() if self._rotation.localtime else datetime.now(UTC)
        if refers_to(self._path, full):  # otherwise the file was moved, and the path may now be an unrelated file
            while os.path.lexists(backup := f"{stem}-{now.strftime(_LAYOUT)[:-3]}{extension}"):
                now += timedelta(milliseconds=1)
            os.rename(self._path, backup)
        self._open(mode)
        os.close(full)
        threading.Thread(target=self._clean_up, name="log rotation", daemon=True).start()

    # -- rotated files ------------------------------------------------------------------------------------------------

    def _clean_up(self) -> None:
        with contextlib.suppress(OSError):
            kept = self._remove_old_backups()
            if self._rotation.compress:
                for path in kept:
                    if not path.endswith(_GZIP_SUFFIX):
                        _compress(path)

    def _remove_old_backups(self) -> list[str]:
        rotation, kept = self._rotation, []
        oldest = time.time() - rotation.maxage * _DAY if rotation.maxage else 0.0
        for number, (when, path) in enumerate(self.backups()):
            if when < oldest or 0 < rotation.maxbackups <= number:
                os.unlink(path)
            else:
                kept.append(path)
        return kept

    def backups(self) -> list[tuple[float, str]]:
        """Return the Unix time and the path of each rotated file, newest first."""
        directory, name = os.path.split(self._path)
        stem, extension = os.path.splitext(name)
        found = []
        for entry in os.listdir(directory or "."):
            middle = entry.removesuffix(_GZIP_SUFFIX)
            if middle.startswith(f"{stem}-") and middle.endswith(extension):
                with contextlib.suppress(ValueError):
                    text = middle[len(stem) + 1 : len(middle) - len(extension)]
                    when = datetime.strptime(text, _LAYOUT)
                    if not self._rotation.localtime:
                        when = when.replace(tzinfo=UTC)
                    found.append((when.timestamp(), os.path.join(directory, entry)))
        return sorted(found, reverse=True)


def _write_to_stream(descriptor: int, lines: bytes) -> None:
    """Write whole lines in pieces that a pipe does not interleave with the output of other writers."""
    start = 0
    while start < len(lines):
        end = lines.rfind(b"\n", start, start + select.PIPE_BUF) + 1 or lines.find(b"\n", start) + 1 or len(lines)
        try:
            start += os.write(descriptor, lines[start:end])
        except BlockingIOError:  # An inherited descriptor can be nonblocking.
            writable = select.poll()
            writable.register(descriptor, select.POLLOUT)
            writable.poll()


def _compress(path: str) -> None:
    temporary = path + _GZIP_SUFFIX + ".tmp"
    with open(path, "rb") as source, gzip.open(temporary, "wb") as packed:
        shutil.copyfileobj(source, packed)
    os.chmod(temporary, os.stat(path).st_mode & 0o777)
    os.rename(temporary, path + _GZIP_SUFFIX)
    os.unlink(path)
