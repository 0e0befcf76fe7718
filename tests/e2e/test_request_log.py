"""Request log lines of upstream etcd and pyetcd. A threshold of one nanosecond makes every request slow."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.servers import UPSTREAM_ETCD, Server, command_under_test, etcdctl

pytestmark = pytest.mark.all

SLOW = ("--warning-unary-request-duration=1ns", "--warning-apply-duration=1ns")
Lines = list[dict[str, Any]]


def traffic(server: Server) -> None:
    def ctl(*words: str, stdin: str | None = None) -> None:
        etcdctl(server.endpoint, *words, stdin=stdin)

    ctl("put", 'a\tb"c\\d', "secret value")
    ctl("put", 'a\tb"c\\d', "second", "--prev-kv")
    ctl("get", "a", "--prefix")
    ctl("get", "a", "b", "--sort-by=MODIFY", "--order=DESCEND", "--limit=3", "--consistency=s")
    ctl("get", "missing")
    ctl("put", "k", "v", "--lease=77")
    ctl("txn", stdin='value("k") = "secret"\nmod("a") > "0"\n\nput x secret\nget y\n\nput k secret\ndel z\n\n')
    ctl("txn", stdin="\n\nget k\nget a --prefix\n\n\n")
    ctl("del", "ä", "--prefix")
    ctl("lease", "grant", "100")
    ctl("compact", "3")
    ctl("compact", "2")
    ctl("user", "add", "anna", "--new-user-password=secret")
    ctl("role", "add", "r")
    ctl("role", "grant-permission", "r", "readwrite", "k", "l")
    ctl("endpoint", "hashkv")
    ctl("member", "list")


def lines_of(folder: Path, command: tuple[str, ...], flags: tuple[str, ...]) -> Lines:
    server = Server(command, folder, flags)
    server.start()
    try:
        traffic(server)
    finally:
        server.stop()
    text = re.sub(" +", " ", server.log.read_text())  # protobuf-go doubles some spaces, depending on the build.
    return [json.loads(line) for line in text.splitlines() if line.startswith("{")]


@pytest.fixture(scope="module")
def slow(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Lines, Lines]]:
    commands = {"official": UPSTREAM_ETCD, "ours": command_under_test()}
    found = [lines_of(tmp_path_factory.mktemp(name), command, SLOW) for name, command in commands.items()]
    yield found[0], found[1]


@pytest.fixture(scope="module")
def debugged(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Lines, Lines]]:
    commands = {"official": UPSTREAM_ETCD, "ours": command_under_test()}
    flags = ("--log-level=debug",)
    found = [lines_of(tmp_path_factory.mktemp(name), command, flags) for name, command in commands.items()]
    yield found[0], found[1]


def stats(lines: Lines, level: str) -> Lines:
    """Return the ``request stats`` lines without the fields that differ between runs."""
    found = []
    for line in lines:
        if line["msg"] == "request stats":
            assert line["level"] == level
            assert re.fullmatch(r"[\d.]+(ns|µs|ms|s)", line.pop("time spent"))
            assert re.fullmatch(r"\d{4}-\d\d-\d\dT[\d:.]+(Z|[+-]\d{4})", line.pop("start time"))
            assert line.pop("remote").startswith("127.0.0.1:")
            found.append({key: value for key, value in line.items() if key not in ("ts", "caller")})
    return found


def test_slow_request_warnings_match_etcd(slow: tuple[Lines, Lines]) -> None:
    official, ours = (stats(lines, "warn") for lines in slow)
    assert len(official) >= 17
    assert ours == official


def test_debug_request_log_lines_match_etcd(debugged: tuple[Lines, Lines]) -> None:
    official, ours = (stats(lines, "debug") for lines in debugged)
    assert len(official) >= 17
    assert ours == official


def applied(lines: Lines, text: str) -> list[tuple[Any, ...]]:
    """Return the fields of the lines with this message. Request IDs are removed, because only etcd logs them."""
    found = []
    for line in lines:
        if line["msg"] == text:
            request = re.sub(r"header:(<|\{)(ID:\d+ ?)?", r"header:\1", line["request"])
            request = re.sub(r"lease_grant:<ttl:100-second id:\w+>", "lease_grant:<>", request)
            request = re.sub(r'hashedPassword:"[^"]+"', "hashedPassword", request)
            fields = [key for key in line if key not in ("level", "ts", "caller", "msg")]
            found.append((line["level"], fields, line.get("expected-duration"), line.get("prefix"), request))
    return found


def test_slow_apply_warnings_match_etcd(slow: tuple[Lines, Lines]) -> None:
    official, ours = (applied(lines, "apply request took too long") for lines in slow)
    own = [row for row in official if "cluster_" not in row[4]]
    assert len(own) >= 12
    assert [row for row in ours if "cluster_" not in row[4]] == own


def test_request_that_fails_to_apply_logs_the_same_warning_as_on_etcd(slow: tuple[Lines, Lines]) -> None:
    official, ours = (applied(lines, "failed to apply request") for lines in slow)
    assert len(official) == 1
    assert ours == official


def test_request_logs_contain_no_values_or_passwords(slow: tuple[Lines, Lines]) -> None:
    _, ours = slow
    assert [line for line in ours if "secret" in json.dumps(line)] == []


def test_normal_run_logs_no_errors(slow: tuple[Lines, Lines], debugged: tuple[Lines, Lines]) -> None:
    for lines in (slow[1], debugged[1]):
        assert [line for line in lines if line["level"] not in ("debug", "info", "warn")] == []
        assert lines[-1]["msg"] == "closed etcd server"
