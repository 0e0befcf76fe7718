"""Corruption checks on a single node log the same lines as etcd, and raise an alarm on a hash mismatch."""

from __future__ import annotations

import io
import json
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from pyetcd.errors import DamagedState, DiskFailure
from pyetcd.member.constructor_arguments import Limits
from pyetcd.server.corruption.checks import CorruptionChecks
from pyetcd.server.corruption.peer_hashes import PeerHash
from pyetcd.state.cluster.alarms import CORRUPT
from pyetcd.state.mvcc.hashes import HashResult
from pyetcd.state.mvcc.memory_backend import MemoryBackend
from pyetcd.state.mvcc.store import Store
from tests.logs import complete_log
from tests.server.history import Client
from tests.servers import Server, command_under_test
from tests.upstream_tools import require_tool

FLAGS = (
    "--feature-gates=InitialCorruptCheck=true,CompactHashCheck=true",
    "--corrupt-check-time=200ms",
    "--compact-hash-check-time=200ms",
)
HEARD = ("corrupt", "hash check", "storing new hash")
CHECKED = ('"number-of-hashes-checked":1', "finished peer corruption check")
VARYING = ("ts", "caller")


def checks_of(server: Server) -> list[dict[str, Any]]:
    """Return the distinct log lines about corruption checks, without the fields that differ between runs."""
    found: list[dict[str, Any]] = []
    for line in map(json.loads, complete_log(server).splitlines()):
        message = line["msg"].replace(str(server.folder), "")  # The path contains the name of the test.
        if any(word in message for word in HEARD):
            plain = {name: value for name, value in line.items() if name not in VARYING}
            if (
                plain not in found and plain.get("number-of-hashes-checked") != 0
            ):  # a check with no hashes occurs only if it runs before the compaction
                found.append(plain)
    return sorted(found, key=str)


def checked_so_far(server: Server) -> list[int]:
    """Return how often each of the two periodic checks has logged its result."""
    text = server.log.read_text()
    return [text.count(words) for words in CHECKED]


def lived(command: tuple[str, ...], folder: Path) -> Server:
    """Return a server that was started twice, was compacted once, and then ran its checks."""
    server = Server(command, folder, FLAGS)
    for _ in range(2):
        server.start()
        with Client(server) as call:
            call.put("a", "1")
            revision = call("KV/Range", "RangeRequest", key=b"a").header.revision
            before = checked_so_far(server)
            call("KV/Compact", "CompactionRequest", revision=revision, physical=True)
        while any(now == then for now, then in zip(checked_so_far(server), before, strict=True)):
            time.sleep(0.05)
        server.stop()
    return server


def test_corruption_check_log_lines_match_etcd(tmp_path: Path) -> None:
    official = checks_of(lived((str(require_tool("etcd")),), tmp_path / "official"))
    ours = checks_of(lived(command_under_test(), tmp_path / "ours"))
    assert ours == official
    assert {"level": "info", "msg": "finished peer corruption check", "number-of-peers-checked": 0} in ours


# -- without a server -----------------------------------------------------------------------------------------------


@dataclass
class FakeStore:
    """Returns the given results in order. ``None`` is an intermediate step, and an exception is raised."""

    told: list[HashResult | DiskFailure | None]
    revision: int = 9

    def hash_kv_steps(self, revision: int, *, cached: bool = True) -> Iterator[HashResult | None]:
        while True:
            result = self.told.pop(0)
            if isinstance(result, DiskFailure):
                raise result
            yield result
            if result is not None:
                return


@dataclass
class FakeMember:
    store: FakeStore
    id: int = 0xABC
    is_leader: bool = True
    limits: Limits = field(default_factory=Limits)
    proposed: list[tuple[str, Any]] = field(default_factory=list)
    waiting: list[Callable[[], object]] = field(default_factory=list)

    def later(self, seconds: float, action: Callable[[], object]) -> Callable[[], None]:
        self.waiting.append(action)
        return lambda: self.waiting.clear()

    def soon(self, action: Callable[[], object]) -> None:
        action()

    def linearizable(self, action: Callable[[None], object]) -> None:
        action(None)

    def propose(self, name: str, body: bytes, request: Any, done: object) -> None:
        self.proposed.append((name, request))


class FakeConfig:
    corrupt_check_time = 1.0
    compact_hash_check_time = 1.0

    def gate(self, name: str) -> bool:
        return False


class FakeLog:
    def __init__(self) -> None:
        self.lines = io.StringIO()

    def info(self, text: str, fields: object = None, /, **extra: object) -> None:
        self.lines.write(f"{text}\n")

    warn = error = info


def checked(*told: HashResult | DiskFailure | None, is_leader: bool = True) -> tuple[FakeMember, str]:
    member, log = FakeMember(FakeStore(list(told)), is_leader=is_leader), FakeLog()
    checks = CorruptionChecks(member, FakeConfig(), log)  # type: ignore[arg-type]
    checks.start()
    member.waiting.pop(0)()
    assert len(member.waiting) == 1, "the next check must be scheduled"
    checks.stop()
    assert not member.waiting
    return member, log.lines.getvalue()


def test_different_hashes_for_one_revision_raise_the_corrupt_alarm() -> None:
    member, log = checked(HashResult(1, -1, 5), None, HashResult(2, -1, 5))
    ((name, request),) = member.proposed
    assert (name, request.memberID, request.alarm, request.action) == ("alarm", 0xABC, CORRUPT, 1)
    assert "found hash mismatch" in log


@pytest.mark.parametrize(
    ("second", "leads"), [((2, -1, 6), True), ((2, 3, 5), True), ((1, -1, 5), True), ((2, -1, 5), False)]
)
def test_corrupt_alarm_is_not_raised_unless_the_leader_sees_different_hashes_at_one_revision(
    second: tuple[int, int, int], leads: bool
) -> None:
    """The cases are a new revision, a compaction, an equal hash, and a member that is not the leader."""
    member, log = checked(HashResult(1, -1, 5), HashResult(*second), is_leader=leads)
    assert not member.proposed and ("finished peer corruption check" in log) is leads


def test_corruption_check_fails_without_raising_an_alarm_if_the_database_is_unreadable() -> None:
    """The periodic check logs the error. The check at startup raises an exception."""
    member, log = checked(None, DamagedState("block 7"))
    assert not member.proposed and "failed to check hash KV" in log
    member = FakeMember(FakeStore([DamagedState("block 7")]))
    with pytest.raises(DamagedState):
        CorruptionChecks(member, FakeConfig(), FakeLog()).run_initial_check()  # type: ignore[arg-type]


@pytest.mark.parametrize("revisions", [[0], [0, 2]])
@pytest.mark.parametrize("is_corrupt", [False, True])
def test_periodic_check_after_a_compaction_at_revision_0_raises_an_alarm_only_for_corruption(revisions, is_corrupt):
    leader, follower = Store(MemoryBackend()), Store(MemoryBackend())
    for store, value in ((leader, b"right"), (follower, b"wrong" if is_corrupt else b"right")):
        store.put(b"key", value)
        for revision in revisions:
            compaction = store.compact(revision)
            while not compaction.step():
                pass
    follower.hashes.results.clear()  # A restart empties the cache.

    def request_hashes(revision, respond):
        found = follower.hash_kv(revision)
        respond({2: PeerHash(found.hash, found.compact_revision, follower.revision)})

    member = FakeMember(leader)
    CorruptionChecks(member, FakeConfig(), FakeLog(), request_hashes).start()
    member.waiting.pop()()
    assert bool(member.proposed) == is_corrupt
