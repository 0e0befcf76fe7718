"""Runs etcd's Raft library in a separate process, for members that run alone or in a cluster with pyetcd members."""

from __future__ import annotations

import json
import os
import subprocess
from base64 import b64decode, b64encode
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from pyetcd.consensus.raft import ConfState, Entry
from pyetcd.consensus.raft.wal_records import decode_entry
from tests.upstream_tools import require_tool

SOURCE = Path(__file__).parent / "oracle"


class Outcome(NamedTuple):
    """The work that a member requests after one call to the library."""

    messages: list[bytes]
    committed: list[Entry]
    reads: list[bytes]
    hard_state: tuple[int, int, int]
    leads: bool
    members: ConfState
    snapshot: bytes


class Library:
    """The library process, which runs any number of members and identifies them by ID."""

    def __init__(self, program: Path) -> None:
        self.process = subprocess.Popen([program], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def call(self, node: int, name: str, data: bytes = b"", number: int = 0, voters: Sequence[int] = ()) -> Outcome:
        assert self.process.stdin and self.process.stdout
        request = {"Node": node, "Name": name, "Data": b64encode(data).decode(), "Number": number, "Voters": voters}
        self.process.stdin.write(json.dumps(request) + "\n")
        self.process.stdin.flush()
        answer: dict[str, Any] = json.loads(self.process.stdout.readline())

        def decoded(key: str) -> list[bytes]:
            return [b64decode(one) for one in answer[key] or ()]

        return Outcome(
            decoded("Messages"),
            [decode_entry(entry) for entry in decoded("Committed")],
            decoded("Reads"),
            (answer["Term"], answer["Vote"], answer["Commit"]),
            answer["Leads"],
            ConfState(tuple(answer["Voters"] or ()), tuple(answer["Learners"] or ())),
            b64decode(answer["Snapshot"] or ""),
        )

    def close(self) -> None:
        self.process.communicate()


@pytest.fixture(scope="module")
def library(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Library]:
    require_tool("etcd")  # if etcd was built, a Go toolchain is available to build its Raft library
    program = tmp_path_factory.mktemp("oracle") / "oracle"
    without_cgo = os.environ | {"CGO_ENABLED": "0"}
    subprocess.run(["go", "build", "-trimpath", "-o", program, "."], cwd=SOURCE, env=without_cgo, check=True)
    running = Library(program)
    yield running
    running.close()
