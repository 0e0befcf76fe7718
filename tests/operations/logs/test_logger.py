"""Log lines have the same format as those of Go's zap library."""

from __future__ import annotations

import json
import os
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pyetcd.errors import ConfigError
from pyetcd.operations.config.logging_flags import build_logger
from pyetcd.operations.config.raw_flag_values import Settings
from pyetcd.operations.logs.logger import Level, Logger, LogOutput, Seconds, parse_level, timestamp
from pyetcd.operations.logs.systemd_journal import SystemdJournal

pytestmark = pytest.mark.usefixtures("process_exit")


class Log:
    """A Logger that writes to a file and uses a clock that the test controls."""

    def __init__(self, path: Path, level: Level = Level.INFO, console: bool = False) -> None:
        self.now = 1_700_000_000.25
        self._path = path
        self._descriptor = os.open(path, os.O_WRONLY | os.O_CREAT)
        self.log = Logger(LogOutput([self._descriptor], console), level, clock=lambda: self.now)

    @property
    def lines(self) -> list[str]:
        return self._path.read_text().splitlines()

    @property
    def records(self) -> list[dict[str, Any]]:
        return [json.loads(line) for line in self.lines]


@pytest.fixture(autouse=True)
def utc(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    import time

    monkeypatch.setenv("TZ", "UTC")
    time.tzset()
    yield
    monkeypatch.undo()
    time.tzset()


def test_json_log_line_has_the_zap_format(tmp_path: Path) -> None:
    log = Log(tmp_path / "log")
    log.log.info("starting", {"data-dir": "d", "n": 1, "on": True, "urls": ["a", "b"]}, wait_time=Seconds(0.1))
    (line,) = log.lines
    record = json.loads(line)
    caller = record.pop("caller")
    assert caller.startswith("logs/test_logger.py:") and caller.rsplit(":")[1].isdigit()
    assert list(record.items()) == [
        ("level", "info"), ("ts", "2023-11-14T22:13:20.250000Z"), ("msg", "starting"), ("data-dir", "d"), ("n", 1),
        ("on", True), ("urls", ["a", "b"]), ("wait-time", "100ms"),
    ]  # fmt: skip
    assert line.startswith('{"level":"info","ts":"2023-11-14T22:13:20.250000Z","caller":"logs/test_logger.py:')


def test_console_log_line_has_tab_separated_fields(tmp_path: Path) -> None:
    log = Log(tmp_path / "log", console=True)
    log.log.warn("failed", error="x", listed=[1])
    log.log.info("bare")
    first, second = (line.split("\t") for line in log.lines)
    assert first[:2] == ["2023-11-14T22:13:20.250000Z", "warn"]
    assert first[3:] == ["failed", '{"error": "x", "listed": [1]}']
    assert second[3:] == ["bare"]


def test_logger_drops_lines_below_the_configured_level(
    tmp_path: Path,
) -> None:
    """A named logger includes its name in the lines that it writes."""
    log = Log(tmp_path / "log", Level.WARN)
    log.log.debug("no")
    log.log.info("no")
    log.log.named("raft").warn("yes")
    log.log.error("yes")
    assert [(r["level"], r.get("logger")) for r in log.records] == [("warn", "raft"), ("error", None)]
    assert not log.log.debugging


def test_stack_trace_is_logged_for_errors_but_not_for_warnings(tmp_path: Path) -> None:
    log = Log(tmp_path / "log")
    try:
        raise ValueError("broken")
    except ValueError as error:
        log.log.error("oops", error=error)
        log.log.warn("oops", error=error)
    worse, mild = log.records
    assert worse["error"] == mild["error"] == "broken"
    assert "ValueError: broken" in worse["stacktrace"] and "stacktrace" not in mild


def test_field_of_any_type_is_logged_as_valid_json(tmp_path: Path) -> None:
    log = Log(tmp_path / "log")
    log.log.info('quo"te\n', a=b"\xff", b=None, c={"k": (1,)}, d="\udc80", e=object)
    (record,) = log.records
    assert record["msg"] == 'quo"te\n' and record["a"] == "\ufffd" and record["c"] == {"k": [1]}


def test_repeated_log_lines_are_rate_limited(tmp_path: Path) -> None:
    log = Log(tmp_path / "log")
    for n in range(350):
        log.log.info("again", n=n)
        if n == 0:
            log.log.info("other")
    assert [r["n"] for r in log.records if r["msg"] == "again"] == [*range(100), 199, 299]
    log.now += 1
    log.log.info("again", n=-1)
    assert log.records[-1]["n"] == -1


def test_logging_to_a_closed_output_does_not_raise_an_exception() -> None:
    read, write = os.pipe()
    os.close(read)
    os.close(write)
    Logger(LogOutput([write])).info("lost")


def test_timestamps_use_the_local_time_zone(monkeypatch: pytest.MonkeyPatch) -> None:
    import time

    monkeypatch.setenv("TZ", "XYZ-2:30")
    time.tzset()
    assert timestamp(1_700_000_000.0) == "2023-11-15T00:43:20.000000+0230"


@pytest.mark.parametrize(
    "text, level",
    [("", Level.INFO), ("warning", Level.WARN), ("DEBUG", Level.DEBUG), ("dpanic", Level.DPANIC), ("x", None)],
)
def test_log_level_names_are_parsed(text: str, level: Level | None) -> None:
    assert parse_level(text) is level


def settings(**values: Any) -> Settings:
    found = Settings()
    for name, value in values.items():
        found.values[name.replace("_", "-")] = value
    return found


def test_logger_appends_to_an_existing_log_file(tmp_path: Path) -> None:
    path = tmp_path / "etcd.log"
    path.write_text("before\n")
    build_logger(settings(log_outputs=(str(path),), log_level="debug")).debug("after")
    before, after = path.read_text().splitlines()
    assert before == "before" and json.loads(after)["msg"] == "after"


def test_dev_null_as_a_log_output_disables_all_other_outputs(capfd: pytest.CaptureFixture[str]) -> None:
    build_logger(settings(log_outputs=("/dev/null", "stderr"))).error("unseen")
    assert capfd.readouterr().err == ""


def test_systemd_journal_output_sends_message_and_priority(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    address = str(tmp_path / "socket")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as journal:
        journal.bind(address)
        monkeypatch.setattr(SystemdJournal.__init__, "__defaults__", (address,))
        build_logger(settings(log_outputs=("systemd/journal",))).warn("strange", n=1)
        entry = journal.recv(65536)
    name, _, rest = entry.partition(b"\n")
    size = int.from_bytes(rest[:8], "little")
    line, fields = rest[8 : 8 + size], rest[8 + size + 1 :].decode().splitlines()
    assert name == b"MESSAGE" and json.loads(line)["msg"] == "strange" and line.endswith(b"\n")
    assert fields[:2] == ["PRIORITY=4", "PACKAGE=logs"] and fields[2].startswith("SYSLOG_IDENTIFIER=")


def test_journal_output_fails_when_the_journal_socket_is_missing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(SystemdJournal.__init__, "__defaults__", (str(tmp_path / "socket"),))
    with pytest.raises(ConfigError) as caught:
        build_logger(settings(log_outputs=("systemd/journal",)))
    where = f"dial unixgram {tmp_path / 'socket'}: connect: no such file or directory"
    assert str(caught.value) == f"can't find journal ({where})"


def test_twisted_warnings_and_failures_go_to_the_server_log(tmp_path: Path) -> None:
    from twisted.logger import Logger as TwistedLogger
    from twisted.python.failure import Failure

    from pyetcd.operations.logs.library_logs import TwistedObserver

    log = Log(tmp_path / "log")
    twisted = TwistedLogger(namespace="twisted.web.http", observer=TwistedObserver(log.log))  # type: ignore[arg-type]
    twisted.info("quiet")
    twisted.warn("strange {what}", what="thing")
    try:
        raise KeyError("k")
    except KeyError:
        twisted.failure("it broke", Failure())
    warned, failed = log.records
    assert (warned["level"], warned["msg"], warned["logger"]) == ("warn", "strange thing", "twisted")
    assert warned["caller"] == "web/http.py:0"
    assert (failed["level"], failed["msg"], failed["error"]) == ("error", "it broke", "'k'")
    assert "KeyError" in failed["stacktrace"]
