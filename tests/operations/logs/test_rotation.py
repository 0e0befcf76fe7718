"""Log file rotation, and the logging of uncaught exceptions."""

from __future__ import annotations

import gzip
import json
import os
import sys
import threading
import time
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pyetcd.errors import ConfigError
from pyetcd.operations.config.logging_flags import build_logger
from pyetcd.operations.config.raw_flag_values import Settings
from pyetcd.operations.logs import rotation
from pyetcd.operations.logs.library_logs import log_uncaught_exceptions
from pyetcd.operations.logs.logger import Logger, LogOutput
from pyetcd.operations.logs.rotation import RotatingFile, Rotation, parse_rotation
from pyetcd.transport.net.reactor.reactor import LoopReactor

pytestmark = pytest.mark.usefixtures("process_exit")

MEGABYTE = 1 << 20


def settle() -> None:
    """Wait until the log cleanup threads have finished."""
    for thread in threading.enumerate():
        if thread.name == "log rotation":
            thread.join()


def test_full_log_file_is_rotated(tmp_path: Path) -> None:
    path = tmp_path / "logs" / "etcd.log"
    file = RotatingFile(str(path), Rotation(maxsize=1))
    first, second = b"a" * (MEGABYTE - 10) + b"\n", b"b" * 10 + b"\n"
    file.write(first)
    assert path.read_bytes() == first and path.stat().st_mode & 0o777 == 0o600
    assert path.parent.stat().st_mode & 0o777 == 0o755  # the same mode as in etcd
    file.write(second)
    settle()
    assert path.read_bytes() == second
    ((when, backup),) = file.backups()
    assert Path(backup).read_bytes() == first and abs(time.time() - when) < 3600
    assert Path(backup).stat().st_mode & 0o777 == 0o600


def test_rotation_does_not_move_a_file_that_another_process_put_at_the_log_path(tmp_path: Path) -> None:
    """Another server's log at the same path is not rotated. If the directory is missing, the old file keeps growing."""
    path = tmp_path / "logs" / "etcd.log"
    file = RotatingFile(str(path), Rotation(maxsize=1))
    file.write(bytes(MEGABYTE))
    path.rename(tmp_path / "moved.log")
    path.write_bytes(b"theirs\n")
    file.write(b"ours\n")
    settle()
    assert path.read_bytes() == b"theirs\nours\n" and not file.backups()
    path.parent.rename(tmp_path / "gone")
    file.write(bytes(MEGABYTE))
    file.write(b"more\n")
    assert (tmp_path / "gone" / "etcd.log").read_bytes().endswith(b"more\n") and not path.parent.exists()


def test_existing_file_contents_count_toward_the_size_limit(tmp_path: Path) -> None:
    path = tmp_path / "etcd.log"
    path.write_bytes(b"x" * MEGABYTE)
    file = RotatingFile(str(path), Rotation(maxsize=1))
    file.write(b"new\n")
    settle()
    assert path.read_bytes() == b"new\n" and len(file.backups()) == 1


def test_rotation_removes_log_files_that_exceed_the_age_or_count_limit(
    tmp_path: Path,
) -> None:
    """With the compress option, rotation also compresses the remaining files."""
    names = ["etcd-2020-01-01T00-00-00.000.log", "etcd-2999-01-01T00-00-00.000.log", "etcd-2999-01-02T00-00-00.000.log"]
    for name in [*names, "etcd-strange.log", "other-2020-01-01T00-00-00.000.log"]:
        (tmp_path / name).write_text(name)
    path = str(tmp_path / "etcd.log")
    RotatingFile(path, Rotation(maxage=1))
    assert not (tmp_path / names[0]).exists() and (tmp_path / names[1]).exists()
    RotatingFile(path, Rotation(maxbackups=1, compress=True))
    assert gzip.decompress((tmp_path / f"{names[2]}.gz").read_bytes()) == names[2].encode()
    left = {entry.name for entry in tmp_path.iterdir()}
    assert left == {"etcd.log", f"{names[2]}.gz", "etcd-strange.log", "other-2020-01-01T00-00-00.000.log"}


def test_writing_a_log_line_to_a_full_disk_does_not_raise_an_exception(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = RotatingFile(str(tmp_path / "etcd.log"), Rotation())

    def full(descriptor: int, data: bytes) -> int:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(rotation.os, "write", full)
    file.write(b"lost\n")
    assert (tmp_path / "etcd.log").read_bytes() == b""


# The expected messages are from etcd 3.7.1.
@pytest.mark.parametrize(
    "text, complaint",
    [
        ("{", "improperly formatted log rotation config: unexpected end of JSON input"),
        ("", "improperly formatted log rotation config: unexpected end of JSON input"),
        ("{}x", "improperly formatted log rotation config: invalid character 'x' after top-level value"),
        (
            '{"maxsize":"x"}',
            "invalid log rotation config: json: cannot unmarshal string into Go struct field "
            "logRotationConfig.Logger.maxsize of type int",
        ),
        (
            '{"maxsize": 1.5}',
            "invalid log rotation config: json: cannot unmarshal number 1.5 into Go struct field "
            "logRotationConfig.Logger.maxsize of type int",
        ),
        (
            '{"compress": 1}',
            "invalid log rotation config: json: cannot unmarshal number into Go struct field "
            "logRotationConfig.Logger.compress of type bool",
        ),
        (
            "[]",
            "invalid log rotation config: json: cannot unmarshal array into Go value of type embed.logRotationConfig",
        ),
    ],
)
def test_invalid_rotation_config_is_rejected_with_the_expected_message(text: str, complaint: str) -> None:
    with pytest.raises(ConfigError) as caught:
        parse_rotation(text)
    assert str(caught.value) == complaint


def test_valid_rotation_config_is_parsed() -> None:
    assert parse_rotation("null") == Rotation() and Rotation().bytes == 100 * MEGABYTE
    found = parse_rotation('{"MaxSize": 2, "maxage": 3, "maxbackups": 4, "localtime": true, "compress": null, "x": 1}')
    assert found == Rotation(2, 3, 4, True, False) and found.bytes == 2 * MEGABYTE


def test_log_rotation_requires_a_single_file_output(tmp_path: Path) -> None:
    settings = Settings()
    path = tmp_path / "etcd.log"
    settings.values |= {"enable-log-rotation": True, "log-outputs": ("stderr", str(path))}
    build_logger(settings).info("hello")
    assert json.loads(path.read_text())["msg"] == "hello"
    settings.values["log-outputs"] = ("default",)
    with pytest.raises(ConfigError, match="requires a single file path"):
        build_logger(settings)


@pytest.fixture
def log(tmp_path: Path) -> Any:
    path = tmp_path / "log"
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT)
    lines = SimpleNamespace(read=lambda: [json.loads(line) for line in path.read_text().splitlines()])
    lines.log = Logger(LogOutput([descriptor]))
    return lines


def fail() -> None:
    raise KeyError("lost")


class Broken:
    def __del__(self) -> None:
        fail()


def test_uncaught_exceptions_are_logged(log: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(threading, "excepthook", threading.excepthook)
    monkeypatch.setattr(sys, "unraisablehook", sys.unraisablehook)
    reactor: Any = LoopReactor()
    log_uncaught_exceptions(reactor, log.log)
    reactor.callLater(0, fail)
    reactor.callLater(0, reactor.crash)
    reactor.run(installSignalHandlers=False)
    reactor.loop.call_exception_handler({"message": "a bare message"})
    reactor.close()
    thread = threading.Thread(target=fail, name="worker")
    thread.start()
    thread.join()
    Broken()
    callback, bare, worker, finalizer = log.read()
    assert {line["level"] for line in (callback, bare, worker, finalizer)} == {"error"}
    assert "callback" in callback["msg"] and "fail()" not in callback["error"]
    assert bare["msg"] == "a bare message"
    assert worker["msg"] == "unhandled exception in thread worker"
    assert all("KeyError: 'lost'" in line["stacktrace"] for line in (callback, worker, finalizer))
