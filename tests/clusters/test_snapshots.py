"""A member that needs entries which the other members have discarded catches up from a snapshot."""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

import pytest

from tests.clusters.cluster import Cluster, eventually
from tests.clusters.raw_requests import get
from tests.logs import complete_log, wait_for_log
from tests.servers import Server
from tests.upstream_tools import require_tool

pytestmark = pytest.mark.all

SHORT_LOG = ("--snapshot-catchup-entries=20",)
MANY = 1000

SIZE = ("bytes", "size")
INCOMING = ("local-member-id", "remote-snapshot-sender-id", "incoming-snapshot-index")
LEADERS = ("incoming-leader-snapshot-index", "incoming-leader-snapshot-term")
SENDER_LINES = {
    "saved snapshot to disk": ("snapshot-index",),
    "sending merged snapshot": ("from", "to", *SIZE),
    "sending database snapshot": ("snapshot-index", "remote-peer-id", *SIZE),
    "sent database snapshot to writer": SIZE,
    "sent database snapshot": ("snapshot-index", "remote-peer-id", *SIZE),
}
RECEIVER_LINES = {
    "receiving database snapshot": (
        *INCOMING,
        "incoming-snapshot-message-size-bytes",
        "incoming-snapshot-message-size",
    ),
    "saved database snapshot to disk": ("path", *SIZE),
    "received and saved database snapshot": (
        *INCOMING,
        "incoming-snapshot-size-bytes",
        "incoming-snapshot-size",
        "download-took",
    ),
    "applying snapshot": ("current-snapshot-index", "current-applied-index", *LEADERS),
    "applied incoming Raft snapshot": ("snapshot-index",),
    "applySnapshot: opened snapshot backend": (),
    "restored mvcc store": ("consistent-index",),
    "applied snapshot": ("current-snapshot-index", "current-applied-index", *LEADERS),
}


def complete_lines(*members: Server) -> list[dict]:
    """Parse the members' logs, except for a line that is still being written."""
    return [json.loads(line) for member in members for line in complete_log(member).splitlines()]


def check_lines(members: Sequence[Server], expected: Mapping[str, Sequence[str]]) -> None:
    """Check that some member has logged each message with the same fields, in the same order, as etcd."""
    eventually(lambda: expected.keys() <= {line["msg"] for line in complete_lines(*members)})
    lines = complete_lines(*members)
    found = {line["msg"]: [name for name in line if name not in ("level", "ts", "caller", "msg")] for line in lines}
    assert {text: found.get(text) for text in expected} == {text: [*names] for text, names in expected.items()}


def received(member: Server) -> str:
    """Return the file name of the last snapshot that the member received."""
    lines = complete_lines(member)
    return Path([line["path"] for line in lines if line["msg"] == "saved database snapshot to disk"][-1]).name


@pytest.mark.parametrize(
    ("kinds", "slow", "form"), [("ppp", "c", r"rocks\.incoming\..*"), ("oop", "c", r".*\.snap\.db"), ("ppo", "c", "")]
)
def test_lagging_member_catches_up_from_snapshot(kinds: str, slow: str, form: str, tmp_path: Path) -> None:
    """pyetcd sends RocksDB tables to pyetcd members, and a bbolt database to etcd members."""
    with Cluster(kinds, tmp_path, (*SHORT_LOG, "--snapshot-count=100")) as cluster:
        if cluster.leader() == slow:
            cluster.move_leader("a")
            eventually(lambda: cluster.leader() == "a")
        lease = cluster.ask("a", "lease", "grant", "1000").split()[1]
        cluster.members[slow].kill()
        cluster.ask("a", "put", "--lease", lease, "leased", "value")
        cluster.put_all("a", ((f"key/{number % 50}", str(number)) for number in range(260)))
        cluster.ask("a", "compact", "100")
        cluster.start(slow)
        assert eventually(cluster.in_step)
        eventually(lambda: not list(cluster.members[slow].data_dir.glob("member/snap/rocks.*")))
        check_lines([cluster.members[slow]], RECEIVER_LINES)
        assert not form or re.fullmatch(form, received(cluster.members[slow]))
        check_lines([member for name, member in cluster.members.items() if name != slow], SENDER_LINES)
        found = json.loads(cluster.ask(slow, "lease", "timetolive", "--keys", lease, "-w", "json"))
        assert found["granted-ttl"] == 1000 and len(found["keys"]) == 1
        cluster.ask(slow, "put", "after", "value")
        assert eventually(cluster.in_step)
        cluster.members[slow].kill()
        cluster.start(slow)
        assert eventually(cluster.in_step)


def test_watchers_miss_no_events_when_member_installs_snapshot(tmp_path: Path) -> None:
    """The member is paused for a while, and its clients stay connected."""
    with Cluster("ppp", tmp_path, SHORT_LOG) as cluster:
        if cluster.leader() == "c":
            cluster.move_leader("a")
            eventually(lambda: cluster.leader() == "a")
        member, seen = cluster.members["c"], tmp_path / "seen"
        with seen.open("wb") as output:
            command = [str(require_tool("etcdctl")), f"--endpoints={member.endpoint}", "watch", "--prefix", "key"]
            watching = subprocess.Popen(command, stdout=output)
        try:
            eventually(lambda: "etcd_debugging_mvcc_watcher_total 1" in get(member.endpoint, "/metrics")[1])
            cluster.ask("a", "put", "key", "first")
            eventually(lambda: b"first" in seen.read_bytes())
            os.kill(member.pid, signal.SIGSTOP)
            # Overflow the member's socket buffers and Raft's send queue, so that later messages are dropped.
            cluster.put_all("a", ((f"large/{number}", "x" * 1_000_000) for number in range(16)))
            wait_for_log(cluster.members["a"], "peer became inactive")
            cluster.put_all("a", (("key", str(number)) for number in range(MANY)))
            # The leader compacts its Raft log on a tick. Many ticks pass before this lease expires.
            lease = cluster.ask("a", "lease", "grant", "1").split()[1]
            eventually(lambda: lease not in cluster.ask("a", "lease", "list"))
            os.kill(member.pid, signal.SIGCONT)
            eventually(lambda: seen.read_bytes().endswith(b"\n%d\n" % (MANY - 1)))
            cluster.ask("a", "put", "key", "last")
            eventually(lambda: seen.read_bytes().endswith(b"\nlast\n"))
        finally:
            watching.kill()
            watching.wait()
        wait_for_log(member, "applied snapshot")
        values = seen.read_text().split("\n")[2::3]
        assert values == ["first", *map(str, range(MANY)), "last"]
        assert eventually(cluster.in_step)
