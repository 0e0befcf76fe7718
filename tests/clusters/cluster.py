"""Test clusters of pyetcd and upstream etcd processes on the loopback interface."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, TypeVar

from pyetcd.launch.etcd_cluster import start_members
from pyetcd.launch.etcd_process import identity_flags
from pyetcd.launch.polling import poll
from tests.clusters.raw_requests import get, put_all
from tests.servers import LOW_BCRYPT_COST, UPSTREAM_ETCD, Server, command_under_test, etcdctl
from tests.upstream_tools import require_tool

T = TypeVar("T")
RELEASES = {"o": UPSTREAM_ETCD, "6": (f"{UPSTREAM_ETCD[0]}-3.6",), "5": (f"{UPSTREAM_ETCD[0]}-3.5",)}
"""The upstream etcd command for each kind letter: ``o`` is 3.7.1, ``6`` is 3.6 and ``5`` is 3.5."""
ETCD_ELECTION_MS = 1000
"""etcd's default election timeout, for benchmarks and for tests that wait until a request times out."""
MEMBERSHIP_INTERVAL = 0.5
"""Seconds between attempts to change the membership, which etcd refuses for five seconds after a member connects."""


def eventually(condition: Callable[[], T], seconds: float = 60, interval: float = 0.1) -> T:
    """Call the function until it returns a true value, and return that value. Fail after ``seconds``."""
    answer = poll(condition, seconds, interval)
    assert answer, f"{condition} still returned {answer!r} after {seconds} s"
    return answer


class Cluster:
    """A cluster with the members a, b, c and so on.

    ``kinds`` has one letter for each member: ``p`` for pyetcd, or a key of RELEASES for upstream etcd. ``scheme`` is
    the scheme of the peer URLs. If ``cpu`` is set, all members are pinned to that CPU. ``pyetcd`` is the command of
    the pyetcd members, and defaults to the command under test. The default of ``election_ms`` is long enough that a
    busy machine causes no election.
    """

    def __init__(
        self,
        kinds: str,
        folder: Path,
        flags: Iterable[str] = (),
        *,
        scheme: str = "http",
        cpu: int | None = None,
        pyetcd: tuple[str, ...] = (),
        election_ms: int = 5000,
    ) -> None:
        self._pyetcd = pyetcd
        self.folder = folder
        self.flags = (LOW_BCRYPT_COST, f"--election-timeout={election_ms}", *flags)
        self._scheme = scheme
        self._cpu = cpu
        self.members = {name: self._member(kind, name) for name, kind in zip("abcde", kinds, strict=False)}
        for name in self.members:
            self._configure(name, "new")

    def _member(self, kind: str, name: str) -> Server:
        if kind in RELEASES:
            require_tool(Path(RELEASES[kind][0]).name)
        return Server(RELEASES.get(kind) or self._pyetcd or command_under_test(), self.folder / name, cpu=self._cpu)

    def _configure(self, name: str, state: str) -> None:
        """Set a member's flags, with all current members in --initial-cluster."""
        member = self.members[name]
        member.flags = (
            *identity_flags(name, {each: self.peer_url(each) for each in self.members}),
            f"--advertise-client-urls=http://{member.endpoint}",
            f"--listen-peer-urls={self.peer_url(name)}",
            f"--initial-cluster-state={state}",
            *self.flags,
        )

    def __enter__(self) -> Cluster:
        try:
            start_members(self.members.values())
            self.settle()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for member in self.members.values():
            member.kill()

    def settle(self, without: str = "") -> None:
        """Wait until the running members have one leader and have applied everything that was committed until then.

        This reads the metrics, which need no credentials. It does nothing if the test configures the client ports.
        """
        running = [
            member
            for name, member in self.members.items()
            if name != without and member.process is not None and member.process.poll() is None
        ]
        if any(flag.startswith("--listen-client") for member in running for flag in member.flags):
            return

        def leaders_commit_index() -> float:
            seen = [_server_metrics(member) for member in running]
            leaders = [each for each in seen if each.get("is_leader")]
            is_agreed = len(leaders) == 1 and all(each["has_leader"] for each in seen if each)
            return leaders[0]["proposals_committed_total"] if is_agreed else 0

        index = eventually(leaders_commit_index)
        eventually(lambda: all(m["proposals_applied_total"] >= index for m in map(_server_metrics, running) if m))

    def start(self, name: str) -> None:
        """Start a stopped member, and wait until the cluster has settled."""
        self.members[name].start()
        self.settle()

    def restart(self, name: str) -> None:
        self.members[name].stop()
        self.start(name)

    def peer_url(self, name: str) -> str:
        return f"{self._scheme}://127.0.0.1:{self.members[name].peer_port}"

    def ask(self, name: str, *arguments: str, stdin: str | None = None) -> str:
        """Run etcdctl against one member, assert that it succeeds, and return its output."""
        done = etcdctl(self.members[name].endpoint, *arguments, stdin=stdin)
        assert done.returncode == 0, done.stderr.decode()
        return done.stdout.decode().strip()

    def put_all(self, name: str, pairs: Iterable[tuple[str, str]]) -> None:
        """Write key-value pairs through one member."""
        put_all(self.members[name].endpoint, pairs)

    def status(self, name: str) -> dict[str, Any]:
        """Return the status of one member, parsed from JSON."""
        found: dict[str, Any] = json.loads(self.ask(name, "endpoint", "status", "-w", "json"))[0]["Status"]
        return found

    def leader(self) -> str:
        """Wait until all running members agree on a leader, and return the leader's name."""

        def agreed() -> str:
            running = [name for name, member in self.members.items() if member.process is not None]
            seen = {name: self.status(name) for name in running}
            leaders = {status.get("leader", 0) for status in seen.values()}
            names = [name for name, status in seen.items() if leaders == {status["header"]["member_id"]}]
            return names[0] if names else ""

        return eventually(agreed)

    def move_leader(self, name: str) -> None:
        """Transfer leadership to this member."""
        self.ask(self.leader(), "move-leader", self.id_of(name))
        self.settle()

    def add(self, name: str, kind: str, *, learner: bool = False) -> None:
        """Add and start a new member, and wait until the cluster has settled."""
        self.announce(name, kind, learner=learner)
        self.start(name)

    def announce(self, name: str, kind: str, *, learner: bool = False) -> None:
        """Add a member to the member list without starting it."""
        self.members[name] = self._member(kind, name)
        asked = next(iter(self.members))
        how = ("--learner",) if learner else ()
        command = ("member", "add", name, f"--peer-urls={self.peer_url(name)}", *how)
        eventually(lambda: self.is_done(asked, *command), interval=MEMBERSHIP_INTERVAL)
        self._configure(name, "existing")

    def promote(self, name: str) -> None:
        """Promote a learner, retrying until the leader accepts, and wait until the learner applies the change."""
        eventually(lambda: self.is_done("a", "member", "promote", self.id_of(name)))
        eventually(lambda: not self.status(name).get("isLearner"))
        self.settle()

    def remove(self, name: str) -> None:
        """Remove a member, and wait until the other members have settled."""
        id = self.id_of(name)
        asked = next(each for each, member in self.members.items() if each != name and member.process is not None)

        def is_removed() -> bool:
            self.is_done(asked, "member", "remove", id)  # A request that fails may still have taken effect.
            listed = etcdctl(self.members[asked].endpoint, "member", "list")
            return listed.returncode == 0 and id not in listed.stdout.decode()

        eventually(is_removed, interval=MEMBERSHIP_INTERVAL)
        self.settle(without=name)

    def id_of(self, name: str) -> str:
        return f"{self.status(name)['header']['member_id']:x}"

    def is_done(self, name: str, *arguments: str) -> bool:
        """Run etcdctl against one member, and return whether it succeeded."""
        return etcdctl(self.members[name].endpoint, *arguments).returncode == 0

    def in_step(self) -> bool:
        """Return whether all members have the same keys and revision history."""
        return len({self.hash_kv(name) for name in self.members}) == 1

    def hash_kv(self, name: str) -> str:
        """Return the HashKV of one member as a decimal string."""
        return self.ask(name, "endpoint", "hashkv").split(", ")[1]


def _server_metrics(member: Server) -> dict[str, float]:
    """Return the ``etcd_server_`` metrics without that prefix, or nothing if the member is exiting."""
    try:
        page = get(member.endpoint, "/metrics")[1]
    except OSError:
        return {}
    return {name: float(value) for name, value in re.findall(r"^etcd_server_(\w+) (\S+)$", page, re.MULTILINE)}
