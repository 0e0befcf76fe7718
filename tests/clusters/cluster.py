"""Clusters of real processes on loopback, ours and official ones, by name."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, TypeVar

from tests.clusters.raw_requests import put_all
from tests.servers import CHEAP_HASHES, OFFICIAL, Server, etcdctl, our_command
from tests.upstream_tools import need

T = TypeVar("T")
RELEASES = {"o": OFFICIAL, "6": (f"{OFFICIAL[0]}-3.6",), "5": (f"{OFFICIAL[0]}-3.5",)}
"""Official etcd by the letter of its kind: 3.7.1, 3.6 and 3.5."""


def eventually(question: Callable[[], T], seconds: float = 60) -> T:
    """The first answer that is true; whatever it takes, up to ``seconds``."""
    end = time.monotonic() + seconds
    while not (answer := question()):
        assert time.monotonic() < end, f"{question} stayed {answer!r} for {seconds} s"
        time.sleep(0.1)
    return answer


class Cluster:
    """Members a, b, c …; ``kinds`` has ``p`` for pyetcd and letters of RELEASES for official etcd.

    ``scheme``: of the peer URLs; ``cpu``: the one that all members are to run on.
    """

    def __init__(
        self, kinds: str, folder: Path, flags: Iterable[str] = (), *, scheme: str = "http", cpu: int | None = None
    ) -> None:
        self.folder = folder
        self.flags = (CHEAP_HASHES, *flags)
        self._scheme = scheme
        self._cpu = cpu
        self.members = {name: self._member(kind, name) for name, kind in zip("abcde", kinds, strict=False)}
        for name in self.members:
            self._configure(name, "new")

    def _member(self, kind: str, name: str) -> Server:
        if kind in RELEASES:
            need(Path(RELEASES[kind][0]).name)
        return Server(RELEASES.get(kind) or our_command(), self.folder / name, cpu=self._cpu)

    def _configure(self, name: str, state: str) -> None:
        """Flags of a member that finds all present ones in --initial-cluster."""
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
        """What etcdctl prints, asked at one member; it must succeed."""
        done = etcdctl(self.members[name].endpoint, *arguments, stdin=stdin)
        assert done.returncode == 0, done.stderr.decode()
        return done.stdout.decode().strip()

    def put_all(self, name: str, pairs: Iterable[tuple[str, str]]) -> None:
        """Puts at one member."""
        put_all(self.members[name].endpoint, pairs)

    def status(self, name: str) -> dict[str, Any]:
        """Status of one member, as JSON."""
        found: dict[str, Any] = json.loads(self.ask(name, "endpoint", "status", "-w", "json"))[0]["Status"]
        return found

    def leader(self) -> str:
        """Name of the member that all running ones call their leader; waits until they agree."""

        def agreed() -> str:
            running = [name for name, member in self.members.items() if member.process is not None]
            seen = {name: self.status(name) for name in running}
            leaders = {status.get("leader", 0) for status in seen.values()}
            names = [name for name, status in seen.items() if leaders == {status["header"]["member_id"]}]
            return names[0] if names else ""

        return eventually(agreed)

    def move_leader(self, name: str) -> None:
        """Have this member lead."""
        self.ask(self.leader(), "move-leader", self.id_of(name))

    def add(self, name: str, kind: str, *, learner: bool = False) -> None:
        """A new member joins; waits until it serves, and all count it as healthy."""
        self.announce(name, kind, learner=learner)
        self.members[name].start()

    def announce(self, name: str, kind: str, *, learner: bool = False) -> None:
        """The others know of a new member, which is not started."""
        self.members[name] = self._member(kind, name)
        asked = next(iter(self.members))
        how = ("--learner",) if learner else ()
        eventually(lambda: self.is_done(asked, "member", "add", name, f"--peer-urls={self.peer_url(name)}", *how))
        self._configure(name, "existing")

    def promote(self, name: str) -> None:
        """As soon as the leader lets it; waits until the member itself has heard."""
        eventually(lambda: self.is_done("a", "member", "promote", self.id_of(name)))
        eventually(lambda: not self.status(name).get("isLearner"))

    def remove(self, name: str) -> None:
        """As soon as the others may be without it."""
        id = self.id_of(name)
        eventually(lambda: self.is_done("a", "member", "remove", id))

    def id_of(self, name: str) -> str:
        return f"{self.status(name)['header']['member_id']:x}"

    def is_done(self, name: str, *arguments: str) -> bool:
        """Whether etcdctl succeeds, asked at one member."""
        return etcdctl(self.members[name].endpoint, *arguments).returncode == 0

    def in_step(self) -> bool:
        """Whether all members have the same keys and history."""
        return len({self.hash_kv(name) for name in self.members}) == 1

    def hash_kv(self, name: str) -> str:
        """Of everything one member has, as a number."""
        return self.ask(name, "endpoint", "hashkv").split(", ")[1]
