"""Debugging options on a single server: profiles, Go's HTTP/2 header log and defragmentation at startup."""

from __future__ import annotations

import json
import os
import subprocess
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path

import grpc
import pytest

from pyetcd.api.http.response_writer import Request, Response
from pyetcd.operations.debug.profiles import Profiler
from tests.clusters.cluster import eventually
from tests.logs import wait_for_log
from tests.servers import Server, command_under_test, etcdctl
from tests.upstream_tools import require_tool

pytestmark = pytest.mark.all

FLAGS = ["--enable-pprof", "--bootstrap-defrag-threshold-megabytes=1000"]


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    folder = tmp_path_factory.mktemp("aids")
    started = Server(command_under_test(), folder, FLAGS, environment={"GODEBUG": "x=1,http2debug=2"})
    started.start()
    yield started
    started.stop()


def get(server: Server, path: str) -> tuple[int, str]:
    try:
        with urllib.request.urlopen(f"http://{server.endpoint}/debug/pprof/{path}") as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def test_pprof_index_lists_every_profile(server: Server) -> None:
    status, page = get(server, "")
    assert status == 200 and all(f"<a href='{name}'>" in page for name in ("cmdline", "goroutine", "profile"))


def test_pprof_shows_command_line_and_threads(server: Server) -> None:
    assert get(server, "cmdline")[1].split("\0")[1:] == server.arguments()[len(server.command) :]
    assert "MainThread" in get(server, "goroutine")[1]


def test_pprof_cpu_profile_endpoint_returns_function_call_statistics(server: Server) -> None:
    status, text = get(server, "profile?seconds=0.5")
    assert status == 200 and "function calls" in text


def test_second_cpu_profile_request_is_rejected_while_the_first_profile_is_running() -> None:
    """The second request gets Go's error message. A new profile can start after the first has finished."""
    answers: list[Response] = []
    ends: list[tuple[float, Callable[[], object]]] = []
    profiler = Profiler(lambda seconds, end: ends.append((seconds, end)))
    for query in ("seconds=7", ""):
        profiler(Request("GET", "/debug/pprof/profile", query), answers.append)
    assert [(a.code, a.body) for a in answers] == [
        (500, b"Could not enable CPU profiling: cpu profiling already in use\n")
    ]
    ends[0][1]()
    profiler(Request("GET", "/debug/pprof/profile", "seconds=-1"), answers.append)
    ends[1][1]()
    assert [a.code for a in answers] == [500, 200, 200] and [seconds for seconds, _ in ends] == [7.0, 30.0]


def test_pprof_is_disabled_by_default(tmp_path: Path) -> None:
    plain = Server(command_under_test(), tmp_path)
    plain.start()
    try:
        assert get(plain, "") == (404, "404 page not found\n")
    finally:
        plain.stop()


def test_godebug_variable_makes_the_server_log_http2_headers_as_etcd_does(server: Server) -> None:
    require_tool("etcdctl")
    assert etcdctl(server.endpoint, "get", "a").returncode == 0
    line = f'http2: decoded hpack field header field ":authority" = "{server.endpoint}"\n'
    assert eventually(lambda: line in server.log.read_text())


def test_unread_header_log_does_not_block_requests(tmp_path):
    server = Server(command_under_test(), tmp_path, ["--log-outputs=stdout"], environment={"GODEBUG": "http2debug=2"})
    os.mkfifo(pipe := tmp_path / "pipe")
    server.command = ("sh", "-c", f'exec "$@" 2<> {pipe}', "sh", *server.command)
    server.start()
    try:
        with grpc.insecure_channel(server.endpoint, [("grpc.enable_http_proxy", 0)]) as channel:
            status = channel.unary_unary("/etcdserverpb.Maintenance/Status")
            assert all(status(b"", timeout=60, metadata=[("filler", f"{n:02000}")]) for n in range(60))
    finally:
        server.kill()


def test_log_line_about_skipped_startup_defragmentation_matches_etcd(server: Server, tmp_path: Path) -> None:
    official = Server([str(require_tool("etcd"))], tmp_path, ["--bootstrap-defrag-threshold-megabytes=1000"])
    official.start()
    official.stop()
    lines = [skipped(official), skipped(server)]
    assert list(lines[0]) == list(lines[1])
    assert lines[0]["bootstrap-defrag-threshold"] == lines[1]["bootstrap-defrag-threshold"] == "1.0 GB"


def skipped(server: Server) -> dict[str, object]:
    found: dict[str, object] = json.loads(wait_for_log(server, "Skipping defragmentation")[0])
    return found


def test_server_starts_on_database_with_unfinished_compaction(tmp_path: Path) -> None:
    """A restore with --mark-compacted leaves the database in this state."""
    require_tool("etcdctl")
    first = Server(command_under_test(), tmp_path / "first")
    first.start()
    snapshot, restored = tmp_path / "snapshot", Server(command_under_test(), tmp_path / "second")
    assert etcdctl(first.endpoint, "put", "a", "b").returncode == 0
    assert etcdctl(first.endpoint, "snapshot", "save", str(snapshot)).returncode == 0
    first.stop()
    command = [*command_under_test(), "snapshot", "restore", str(snapshot), f"--data-dir={restored.data_dir}"]
    command += ["--bump-revision=1000", "--mark-compacted", "--name=default"]
    command += [
        "--initial-cluster=default=http://127.0.0.1:2380",
        "--initial-advertise-peer-urls=http://127.0.0.1:2380",
    ]
    subprocess.run(command, check=True, capture_output=True)
    restored.start()
    try:
        assert etcdctl(restored.endpoint, "get", "a").stdout == b"a\nb\n"
        assert b"has been compacted" in etcdctl(restored.endpoint, "get", "a", "--rev=1001").stderr
    finally:
        restored.stop()
