"""Test clusters of pyetcd and upstream etcd processes on the loopback interface."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, TypeVar

from pyetcd.launch.polling import poll
from tests.clusters.raw_requests import put_all
from tests.servers import LOW_BCRYPT_COST, UPSTREAM_ETCD, Server, command_under_test, etcdctl
from tests.upstream_tools import require_tool

T = TypeVar("T")
RELEASES = {"o": UPSTREAM_ETCD, "6": (f"{UPSTREAM_ETCD[0]}-3.6",), "5": (f"{UPSTREAM_ETCD[0]}-3.5",)}
"""The upstream etcd command for each kind letter: ``o`` is 3.7.1, ``6`` is 3.6 and ``5`` is 3.5."""


def eventually(condition: Callable[[], T], seconds: float = 60) -> T:
    """Call the function until it returns a true value, and return that value. Fail after ``seconds``."""
    answer = poll(condition, seconds)
    assert answer, f"{condition} still returned {answer!r} after {seconds} s"
    return answer


class Cluster:
    """A cluster with the members a, b, c and so on.

    ``kinds`` has one letter for each member: ``p`` for pyetcd, or a key of RELEASES for upstream etcd. ``scheme`` is
    the scheme of the peer URLs. If ``cpu`` is set, all members are pinned to that CPU. ``pyetcd`` is the command of
    the pyetcd members, and defaults to the command under test.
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
    ) -> None:
        self._pyetcd = pyetcd
        self.folder = folder
        self.flags = (LOW_BCRYPT_COST, *flags)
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
            f"--name={name}",
            f"--advertise-client-urls=http://{member.endpoint}",
            f"--listen-peer-urls={self.peer_url(name)}",
            f"--initial-advertise-peer-urls={self.peer_url(name)}",
            f"--initial-cluster={','.join(f'{each}={self.peer_url(each)}' for each in self.members)}",
            f"--initial-cluster-state={state}",
            *self.flags,
        )

    def __enter__(self) -> Cluster:
        with ThreadPoolExecutor() as pool:
            list(pool.map(Server.start, self.members.values()))
        return self

    def __exit__(self, *_: object) -> None:
        for member in self.members.values():
            member.kill()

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

    def add(self, name: str, kind: str, *, learner: bool = False) -> None:
        """Add and start a new member, and wait until it serves clients."""
        self.announce(name, kind, learner=learner)
        self.members[name].start()

    def announce(self, name: str, kind: str, *, learner: bool = False) -> None:
        """Add a member to the member list without starting it."""
        self.members[name] = self._member(kind, name)
        asked = next(iter(self.members))
        how = ("--learner",) if learner else ()
        eventually(lambda: self.is_done(asked, "member", "add", name, f"--peer-urls={self.peer_url(name)}", *how))
        self._configure(name, "existing")

    def promote(self, name: str) -> None:
        """Promote a learner, retrying until the leader accepts, and wait until the learner applies the change."""
        eventually(lambda: self.is_done("a", "member", "promote", self.id_of(name)))
        eventually(lambda: not self.status(name).get("isLearner"))

    def remove(self, name: str) -> None:
        """Remove a member, retrying until the cluster accepts the removal."""
        id = self.id_of(name)
        eventually(lambda: self.is_done("a", "member", "remove", id))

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
