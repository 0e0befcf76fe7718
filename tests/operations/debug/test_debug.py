"""``/debug/vars`` on a real server. etcd additionally reports Go's memory statistics."""

from __future__ import annotations

import json
import sys
import urllib.request
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from pyetcd.api.http.response_writer import Request, Response
from pyetcd.operations.debug.expvar import variables_handler
from tests.servers import Server, command_under_test
from tests.upstream_tools import require_tool


class Raft:
    def raft_status(self) -> dict[str, object]:
        return {"id": "8e9e05c52164694d", "term": 2}


def test_debug_vars_prints_one_variable_per_line_as_in_go() -> None:
    answers: list[Response] = []
    handle = variables_handler(Raft())
    handle(Request("GET", "/debug/vars"), answers.append)
    handle(Request("POST", "/debug/vars"), answers.append)
    lines = answers[0].body.decode().splitlines()
    assert [lines[0], lines[-2], lines[-1]] == ["{", '"raft.status": {"id":"8e9e05c52164694d","term":2}', "}"]
    assert json.loads(answers[0].body)["cmdline"] == sys.argv
    assert answers[0].headers == {"Content-Type": "application/json; charset=utf-8"}
    assert answers[1].code == 405


def raft_status(command: Sequence[str], folder: Path) -> dict[str, Any]:
    server = Server(command, folder)
    server.start()
    try:
        with urllib.request.urlopen(f"http://{server.endpoint}/debug/vars") as answer:
            found: dict[str, Any] = json.load(answer)["raft.status"]
            return found
    finally:
        server.stop()


def test_raft_status_matches_etcd(tmp_path: Path) -> None:
    """Log indexes are not compared, because etcd may be queried before it has written its last entry."""
    shown = [
        raft_status([str(require_tool("etcd"))], tmp_path / "official"),
        raft_status(command_under_test(), tmp_path / "ours"),
    ]
    for found in shown:
        progress = found["progress"][found["id"]]
        assert progress.pop("next") > progress.pop("match")
        del found["applied"], found["commit"]
    assert shown[0] == shown[1]
