"""Run ``pyetcd migrate replace`` in tests, with clients that detect lost writes and events."""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
from collections.abc import Sequence
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import Any

import grpc

from tests.clusters.cluster import Cluster, eventually
from tests.migrate.workload import UNSURE, Client, Watcher, Writer
from tests.servers import command_under_test, free_ports

PATIENCE = 600.0


def command_lines() -> dict[int, list[str]]:
    """Return the command line of each process, by PID."""
    found = {}
    for process in Path("/proc").iterdir():
        if process.name.isdigit():
            with suppress(OSError):  # the process has exited since the listing
                found[int(process.name)] = (process / "cmdline").read_bytes().decode(errors="replace").split("\0")
    return found


def signal_member(pid: int, number: int) -> None:
    """Send a signal to a member, unless the member has exited, as a removed member does by itself."""
    with suppress(ProcessLookupError):
        os.kill(pid, number)


class FailoverWatcher(Watcher):
    """A watcher that fails over to the next endpoint after an error, and resumes from its last revision."""

    def __init__(
        self, endpoints: Sequence[str], start: int, credentials: grpc.ChannelCredentials | None = None
    ) -> None:
        super().__init__(endpoints[0], start, credentials)
        self._endpoints = list(endpoints)

    def _watch(self) -> None:
        try:
            super()._watch()
        except grpc.RpcError:
            self._endpoints.append(self._endpoints.pop(0))
            self.endpoint = self._endpoints[0]
            raise


class ReplaceCommand:
    """Runs ``pyetcd migrate replace`` on a cluster. Leaving the ``with`` block kills the members that it started."""

    def __init__(self, cluster: Cluster, folder: Path, *flags: str, scheme: str = "http") -> None:
        self.data_dir = folder / "replace"
        self._originals = list(cluster.members.values())
        self.old = [member.endpoint for member in self._originals]
        ports = [(next(free_ports), next(free_ports)) for _ in self.old]
        self.new = [f"127.0.0.1:{client}" for client, _ in ports]
        self.flags = [
            f"--from={scheme}://{self.old[0]}",
            *(f"--new=p{n}={scheme}://127.0.0.1:{c},{scheme}://127.0.0.1:{p}" for n, (c, p) in enumerate(ports)),
            *flags,
        ]

    def __enter__(self) -> ReplaceCommand:
        return self

    def __exit__(self, *_: object) -> None:
        for pid in self._members():
            signal_member(pid, signal.SIGKILL)

    def _members(self) -> dict[int, list[str]]:
        """Return the command lines, by PID, of the processes whose data directory is inside this replacement's."""
        return {pid: argv for pid, argv in command_lines().items() if f"--data-dir={self.data_dir}/" in " ".join(argv)}

    def launch(self, verb: str, *flags: str) -> subprocess.Popen[str]:
        command = [*command_under_test(), "migrate", "replace", verb, f"--data-dir={self.data_dir}", *flags]
        return subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def run(self, verb: str, *flags: str, status: int = 0) -> str:
        """Run a subcommand, check its exit status, and return its output."""
        process = self.launch(verb, *flags)
        try:
            text, _ = process.communicate(timeout=PATIENCE)
        finally:
            process.kill()
        assert process.returncode == status, text
        return text

    def run_killed(self, verb: str, steps: Sequence[int], *flags: str) -> str:
        """For each number in ``steps``, start the command, and kill it when it has announced that many steps.

        Then run it to completion and return its output.
        """
        for count in steps:
            process = self.launch(verb, *flags)
            list(islice((line for line in process.stdout if re.match(r"[\d:]{8} \w", line)), count))
            process.kill()
            process.communicate()
        return self.run(verb, *flags)

    def status(self, *flags: str) -> dict[str, Any]:
        shown: dict[str, Any] = json.loads(self.run("status", "--json", *flags))
        return shown


def _has_caught_up(client: Client) -> bool:
    """Return whether the member serves a linearizable read, which waits until all earlier writes are applied."""
    try:
        client.revision()
    except grpc.RpcError as error:
        if error.code() in UNSURE:  # the member is restarting or has no leader
            return False
        raise
    return True


class Load:
    """Writers and one watcher that run during membership changes. ``settle`` checks their results."""

    def __init__(
        self,
        endpoints: Sequence[str],
        credentials: grpc.ChannelCredentials | None = None,
        *,
        writers: int = 1,
        pause: float = 0.01,
    ) -> None:
        """Each writer starts at a different endpoint, and sleeps for ``pause`` seconds after each write."""
        self.credentials = credentials
        self.client = Client(endpoints[0], credentials=credentials)
        first = self.client.get_all()
        self.cluster_id, self.start = first.header.cluster_id, first.header.revision + 1
        self.writers = []
        for n in range(writers):
            at = n % len(endpoints)
            known = (*endpoints[at:], *endpoints[:at])
            self.writers.append(Writer(f"w{n}", *known, seed=n + 1, pause=pause, credentials=credentials))
        self.watcher = FailoverWatcher(endpoints, self.start, credentials)

    def __enter__(self) -> Load:
        for writer in self.writers:
            writer.start()
        self.watcher.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._finish()
        self.watcher.finish(0)

    @property
    def acknowledged(self) -> int:
        return sum(writer.acknowledged for writer in self.writers)

    @property
    def refused(self) -> int:
        return sum(writer.refused for writer in self.writers)

    @property
    def longest_pause(self) -> float:
        """The longest time, in seconds, for which any writer had no acknowledged write."""
        return max(writer.longest_pause for writer in self.writers)

    def _finish(self) -> None:
        for writer in self.writers:
            writer.end()
        for writer in self.writers:
            writer.finish()

    def settle(self, endpoints: Sequence[str]) -> None:
        """Stop the load. Check that no write or event was lost, and that all members have the same history."""
        eventually(lambda: self.acknowledged > 50)
        self._finish()
        clients = [Client(each, credentials=self.credentials) for each in endpoints]
        eventually(lambda: _has_caught_up(clients[0]))
        answer = clients[0].get_all()
        assert answer.header.cluster_id == self.cluster_id
        assert not [key for writer in self.writers for key in writer.lost(answer)]
        events = self.watcher.finish(answer.header.revision)
        assert not self.watcher.problem
        seen = [revision for revision, *_ in events]
        assert seen == sorted(seen)
        assert set(seen) == set(range(self.start, answer.header.revision + 1)), "a revision was missed"
        assert len({event[:3:2] for event in events}) == len(events), "an event was delivered twice"
        eventually(lambda: all(map(_has_caught_up, clients)))  # HashKV rejects a revision that is not applied yet
        eventually(lambda: len({each.hash_kv(answer.header.revision).hash for each in clients}) == 1)
