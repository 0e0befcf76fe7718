"""Builds the Logger from ``--logger``, ``--log-outputs``, ``--log-level`` and ``--log-format``."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

from pyetcd.errors import ConfigError
from pyetcd.go_compat.quote import quote
from pyetcd.operations.config.raw_flag_values import FatalExit, Settings
from pyetcd.operations.logs.logger import Logger, LogOutput, Sink, parse_level
from pyetcd.operations.logs.systemd_journal import SystemdJournal

if TYPE_CHECKING:
    from pyetcd.operations.logs.rotation import RotatingFile, Rotation

_JOURNAL = "systemd/journal"
_STANDARD = {"default": 2, "stderr": 2, "stdout": 1}


def build_logger(settings: Settings) -> Logger:
    """Build the member's logger from the logging flags.

    Raises FatalExit if the log level is unknown. If any other logging flag is invalid, raises ConfigError with etcd's
    message.
    """
    if settings.text("logger") == "capnslog":
        raise ConfigError("--logger=capnslog is removed in v3.5")
    if settings.text("logger") != "zap":
        raise ConfigError(f"unknown logger option {quote(settings.text('logger'))}")
    outputs = settings.strings("log-outputs") or ("default",)
    if len(outputs) > 1 and "default" in outputs:
        raise ConfigError(f"multi logoutput for {quote('default')} is not supported yet")
    rotation = None
    if settings.enabled("enable-log-rotation"):
        from pyetcd.operations.logs.rotation import parse_rotation

        _check_rotation(outputs)
        rotation = parse_rotation(settings.text("log-rotation-config-json"))
    sinks: list[Sink] = []
    if _JOURNAL in outputs:
        sinks.append(_journal(outputs))
        outputs = ()
    level = parse_level(settings.text("log-level"))
    if level is None:
        raise FatalExit(f"panic: unrecognized level: {quote(settings.text('log-level'))}\n", 2)
    form = settings.text("log-format") or "json"
    if form not in ("json", "console"):
        raise ConfigError(f"unknown log format: {form}, supported values json, console")
    files = [output for output in outputs if output not in _STANDARD] if rotation is not None else []
    descriptors = _open_all(tuple(output for output in outputs if output not in files))
    if rotation is not None and "/dev/null" not in outputs:
        sinks += [_rotating(path, rotation) for path in files]
    return Logger(LogOutput(descriptors, form == "console", sinks), level)


def _rotating(path: str, rotation: Rotation) -> RotatingFile:
    from pyetcd.operations.logs.rotation import RotatingFile

    try:
        return RotatingFile(path, rotation)
    except OSError as error:
        raise ConfigError(_cannot_open(path, error)) from None


def _check_rotation(outputs: tuple[str, ...]) -> None:
    files = [output for output in outputs if output not in _STANDARD]
    if len(files) > 1 or (len(outputs) == 1 and not files):
        raise ConfigError("--log-outputs requires a single file path when --log-rotate-config-json is defined")


def _journal(outputs: tuple[str, ...]) -> SystemdJournal:
    if len(outputs) > 1:
        listed = " ".join(quote(output) for output in outputs)
        raise ConfigError(
            f"running with systemd/journal but other '--log-outputs' values ([{listed}]) are configured with "
            "'default'; override 'default' value with something else"
        )
    return SystemdJournal()


def _open_all(outputs: tuple[str, ...]) -> list[int]:
    if "/dev/null" in outputs:
        return []
    found = []
    for output in outputs:
        descriptor = _STANDARD.get(output)
        if descriptor is None:
            descriptor = _open(output)
        if descriptor not in found:
            found.append(descriptor)
    return found


def _open(path: str) -> int:
    try:
        return os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC, 0o666)
    except OSError as error:
        raise ConfigError(_cannot_open(path, error)) from None


def _cannot_open(path: str, error: OSError) -> str:
    return f"open sink {quote(path)}: open {path}: {os.strerror(error.errno or 0).lower()}"
