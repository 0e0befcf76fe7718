"""Logging in etcd's format: zap's JSON or console lines, on standard error by default.

A JSON line is ``{"level":…,"ts":…,"caller":…,"msg":…,<fields>}``.

Logging at a disabled level is cheap, but building the message's fields may not be. Check ``log.debugging`` before you
build the fields of a debug message.

Repeated messages are sampled as in etcd. In each second, the first 100 messages with the same level and text are
written. After that, only every hundredth such message is written (docs/protocol/logs-and-metrics.md#log-format).
"""

from __future__ import annotations

import json
import os
import select
import sys
import time
import traceback
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from enum import IntEnum
from functools import partial
from itertools import islice
from types import CodeType
from typing import Any, Protocol

from pyetcd.go_compat.flag_values import format_duration
from pyetcd.operations.logs.queued_writer import QueuedWriter

Fields = Mapping[str, Any]


class Level(IntEnum):
    DEBUG = -1
    INFO = 0
    WARN = 1
    ERROR = 2
    DPANIC = 3
    PANIC = 4
    FATAL = 5


_SAMPLED_FIRST = 100
_SAMPLED_THEREAFTER = 100
MAX_VALUE_LENGTH = 16 << 10
_MAX_ITEMS = 256


def parse_level(text: str) -> Level | None:
    """Parse ``--log-level``, ignoring case, or return None if it is invalid.

    ``warning`` is accepted for ``warn``, and an empty value means ``info``.
    """
    name = text.lower() or "info"
    name = "warn" if name == "warning" else name
    return Level[name.upper()] if name.upper() in Level.__members__ else None


class Seconds(float):
    """A duration field, which is formatted as in Go (``1.5s``, ``10ms``)."""


def timestamp(now: float) -> str:
    """Format a log timestamp in local time with Go's layout ``2006-01-02T15:04:05.000000Z0700``.

    The offset is ``Z`` for UTC.
    """
    micros = int(now * 1e6)
    local = time.localtime(micros // 1_000_000)
    offset = time.strftime("%z", local)
    zone = "Z" if offset in ("+0000", "-0000") else offset
    return f"{time.strftime('%Y-%m-%dT%H:%M:%S', local)}.{micros % 1_000_000:06d}{zone}"


def _shortened(text: str) -> str:
    """Cut the middle out of a long text. The end of an error message or a traceback matters as much as its start."""
    excess, half = len(text) - MAX_VALUE_LENGTH, MAX_VALUE_LENGTH // 2
    return text if excess <= 0 else f"{text[:half]}...({excess} characters omitted)...{text[-half:]}"


def _to_json_value(value: Any) -> Any:
    if isinstance(value, Seconds):
        return format_duration(value)
    if isinstance(value, (int, float)) or value is None:
        return value
    if isinstance(value, (str, bytes)):
        return _shortened(value if isinstance(value, str) else value.decode("utf-8", "replace"))
    if isinstance(value, Mapping):
        return {str(key): _to_json_value(item) for key, item in islice(value.items(), _MAX_ITEMS)}
    if isinstance(value, (Sequence, set, frozenset)):
        return [_to_json_value(item) for item in islice(value, _MAX_ITEMS)] + ["..."] * (len(value) > _MAX_ITEMS)
    return _shortened(str(value))


_compact = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode
_spaced = json.JSONEncoder(ensure_ascii=False).encode


def json_line(level: Level, ts: str, name: str, caller: str, text: str, fields: dict[str, Any]) -> str:
    head: dict[str, Any] = {"level": level.name.lower(), "ts": ts}
    if name:
        head["logger"] = name
    head["caller"] = caller
    head["msg"] = text
    line = _compact(head)
    return f"{line[:-1]},{_compact(fields)[1:]}" if fields else line


def console_line(level: Level, ts: str, name: str, caller: str, text: str, fields: dict[str, Any]) -> str:
    columns = [ts, level.name.lower(), *([name] if name else []), caller, text]
    if fields:
        columns.append(_spaced(fields))
    return "\t".join(columns)


class Sink(Protocol):
    """A log destination that receives complete lines and never raises an exception."""

    def write(self, data: bytes) -> None: ...


class LogOutput:
    """The destinations of the log lines (file descriptors and Sink objects), and the format of the lines."""

    def __init__(self, descriptors: Sequence[int], console: bool = False, sinks: Sequence[Sink] = ()) -> None:
        self.descriptors = tuple(descriptors)
        self.sinks = tuple(sinks)
        self.format_line = console_line if console else json_line
        self.queues: list[QueuedWriter] = []

    def start_threads(self) -> None:
        """Give each destination its own queue and thread, so that a blocked destination does not affect another."""
        self.queues = [
            *(QueuedWriter(partial(_write_all, each), self._notice, joins_lines=True) for each in self.descriptors),
            *(QueuedWriter(sink.write, self._notice, joins_lines=False) for sink in self.sinks),
        ]

    def stop_threads(self) -> None:
        """Write the queued lines, and return to direct writes unless a destination is blocked."""
        closed = [queue.close() for queue in self.queues]
        if all(closed):
            self.queues = []

    def _notice(self, count: int) -> bytes:
        text = "dropped log lines, because the log's reader or disk is too slow"
        return (
            f"{self.format_line(Level.WARN, timestamp(time.time()), '', _caller(1), text, {'lines': count})}\n".encode()
        )

    def write(self, line: str) -> None:
        data = (line + "\n").encode("utf-8", "replace")
        if queues := self.queues:
            for queue in queues:
                queue.write(data)
            return
        for descriptor in self.descriptors:
            _write_all(descriptor, data)
        for sink in self.sinks:
            sink.write(data)

    def close(self) -> None:
        """Close the log files. Later lines go only to standard output, standard error and the systemd journal."""
        self.stop_threads()
        if self.queues:  # A blocked thread must not write to a descriptor that has been reused.
            return
        descriptors, sinks = self.descriptors, self.sinks
        self.descriptors = tuple(each for each in descriptors if each <= 2)
        self.sinks = tuple(each for each in sinks if not hasattr(each, "close"))
        for descriptor in descriptors:
            if descriptor > 2:
                os.close(descriptor)
        for sink in sinks:
            if hasattr(sink, "close"):
                sink.close()


def _write_all(descriptor: int, data: bytes) -> None:
    """Write all bytes and ignore errors, because a log that cannot be written must not stop the server."""
    try:
        while data:
            try:
                data = data[os.write(descriptor, data) :]
            except BlockingIOError:  # The parent process has made the pipe non-blocking.
                writable = select.poll()
                writable.register(descriptor, select.POLLOUT)
                writable.poll()
    except OSError:
        pass


class Sampler:
    """Counts identical messages within each second, and decides which of them are written."""

    def __init__(self) -> None:
        self._second = 0
        self._counts: dict[tuple[Level, str], int] = {}

    def should_log(self, level: Level, text: str, now: float) -> bool:
        second = int(now)
        if second != self._second:
            self._second, self._counts = second, {}
        count = self._counts[level, text] = self._counts.get((level, text), 0) + 1
        return count <= _SAMPLED_FIRST or (count - _SAMPLED_FIRST) % _SAMPLED_THEREAFTER == 0


_callers: dict[CodeType, str] = {}


def _caller(depth: int) -> str:
    frame = sys._getframe(depth)
    code = frame.f_code
    where = _callers.get(code)
    if where is None:
        where = _callers[code] = "/".join(code.co_filename.rsplit(os.sep, 2)[-2:])
    return f"{where}:{frame.f_lineno}"


class Logger:
    """Writes the log messages whose level is at least ``level``.

    Each logging method accepts fields as a mapping, as keyword arguments, or both. Underscores in a keyword become
    hyphens, so ``member_id=1`` is logged as the field ``member-id``.
    """

    __slots__ = ("_clock", "_name", "_output", "_sampler", "debugging", "level")

    def __init__(
        self,
        output: LogOutput | None = None,
        level: Level = Level.INFO,
        *,
        name: str = "",
        clock: Callable[[], float] = time.time,
        sampler: Sampler | None = None,
    ) -> None:
        self._output = output or LogOutput([2])
        self._name = name
        self._clock = clock
        self._sampler = sampler or Sampler()
        self.level = level
        self.debugging = level <= Level.DEBUG

    def named(self, name: str) -> Logger:
        """Return a logger with the same output, whose lines include ``"logger":name``."""
        return Logger(self._output, self.level, name=name, clock=self._clock, sampler=self._sampler)

    @contextmanager
    def in_background(self) -> Iterator[None]:
        """Make logging non-blocking for the duration of the ``with`` block. Only ``fatal`` and ``flush`` wait."""
        self._output.start_threads()
        try:
            yield
        finally:
            self._output.stop_threads()

    def flush(self) -> None:
        """Wait a limited time for the queued lines to be written. Call this method before the process exits."""
        for queue in self._output.queues:
            queue.flush()

    def close(self) -> None:
        """Close the log files.

        This also affects every logger that was created with ``named``, because the files are shared.
        """
        self._output.close()

    def debug(self, text: str, fields: Fields | None = None, /, **extra: Any) -> None:
        if self.debugging:
            self.write(Level.DEBUG, text, fields, extra, 3)

    def info(self, text: str, fields: Fields | None = None, /, **extra: Any) -> None:
        if self.level <= Level.INFO:
            self.write(Level.INFO, text, fields, extra, 3)

    def warn(self, text: str, fields: Fields | None = None, /, **extra: Any) -> None:
        if self.level <= Level.WARN:
            self.write(Level.WARN, text, fields, extra, 3)

    def error(self, text: str, fields: Fields | None = None, /, **extra: Any) -> None:
        if self.level <= Level.ERROR:
            self.write(Level.ERROR, text, fields, extra, 3)

    def fatal(self, text: str, fields: Fields | None = None, /, **extra: Any) -> None:
        """Write a fatal message. Unlike zap, this does not exit the process."""
        self.write(Level.FATAL, text, fields, extra, 3)
        self.flush()

    def write(
        self,
        level: Level,
        text: str,
        fields: Fields | None,
        extra: Mapping[str, Any] | None = None,
        depth: int = 2,
        caller: str = "",
    ) -> None:
        """Write one log line.

        Args:
            extra: Additional fields. Underscores in their names become hyphens.
            depth: The number of stack frames to go up to find the source location for the line.
            caller: A source location to log instead of the location from the stack.
        """
        now, text = self._clock(), _shortened(text)
        if not self._sampler.should_log(level, text, now):
            return
        written = {key: _to_json_value(value) for key, value in (fields or {}).items()}
        for key, value in (extra or {}).items():
            written[key.replace("_", "-")] = _to_json_value(value)
        if level >= Level.ERROR:
            _add_stack(written, fields, extra)
        where = caller or _caller(depth)
        self._output.write(self._output.format_line(level, timestamp(now), self._name, where, text, written))


def _add_stack(written: dict[str, Any], fields: Fields | None, extra: Fields | None) -> None:
    """Add a ``stacktrace`` field to ``written`` if a value in ``fields`` or ``extra`` is an exception with a traceback.

    Only the first such exception is used.
    """
    for value in (*(fields or {}).values(), *(extra or {}).values()):
        if isinstance(value, BaseException) and value.__traceback__ is not None:
            written["stacktrace"] = _shortened("".join(traceback.format_exception(value)).rstrip())
            return
