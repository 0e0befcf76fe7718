"""Run a three-node cluster in one terminal, like etcd's Procfile (``make cluster``). Ctrl-C stops all members.

The members log only warnings and errors, unless the arguments include ``--log-level``.
"""

from __future__ import annotations

import json
import os
import shlex
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from importlib.util import find_spec
from typing import NamedTuple
from urllib.request import Request, urlopen

from pyetcd.launch.etcd_process import identity_flags
from pyetcd.launch.proxies import exceptions
from pyetcd.launch.temporary_process import start_process
from tools import build_mypyc

QUIET = ("--log-level=warn", "--log-format=console")
POLL_SECONDS, TIMEOUT_SECONDS = 0.2, 2.0
LAST_EXIT_SECONDS = 1.0  # the wait for the last member to exit after the others have
NO_RAFT_EXTENSION = "cannot start a cluster because the Raft extension is missing. Run 'make engine', and try again"


class Member(NamedTuple):
    name: str
    client_url: str
    peer_url: str


MEMBERS = (
    Member("infra1", "http://127.0.0.1:2379", "http://127.0.0.1:12380"),
    Member("infra2", "http://127.0.0.1:22379", "http://127.0.0.1:22380"),
    Member("infra3", "http://127.0.0.1:32379", "http://127.0.0.1:32380"),
)


def command(member: Member, members: Sequence[Member], flags: Sequence[str]) -> list[str]:
    """Return the command line that starts ``member``. ``flags`` are appended, so they override the default flags."""
    return [
        build_mypyc.server_path(),
        *identity_flags(member.name, {each.name: each.peer_url for each in members}),
        f"--data-dir={member.name}.etcd",
        f"--listen-client-urls={member.client_url}",
        f"--advertise-client-urls={member.client_url}",
        f"--listen-peer-urls={member.peer_url}",
        "--initial-cluster-token=etcd-cluster-1",
        *QUIET,
        *flags,
    ]


class ClusterRunner:
    """Runs several members and prints their output to the current terminal."""

    def __init__(self, members: Sequence[Member], flags: Sequence[str]) -> None:
        self._members = members
        self._flags = flags
        self._running: dict[str, subprocess.Popen[str]] = {}
        self._is_stopping = False

    def run(self) -> int:
        """Run the members until all have exited, and return the exit status.

        The status is 0 if this process was told to stop by a signal, such as Ctrl-C, and 1 otherwise.
        """
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, self._stop)
        threading.Thread(target=self._print_summary, daemon=True).start()
        with ThreadPoolExecutor() as pool:
            runs = [pool.submit(self._run_member, member) for member in self._members]
            # If another thread receives a signal, its handler runs only when this thread wakes up.
            while wait(runs, POLL_SECONDS).not_done:
                pass
            for each in runs:
                each.result()
        return 0 if self._is_stopping else 1

    def _stop(self, *_: object) -> None:
        self._is_stopping = True
        for process in list(self._running.values()):
            process.terminate()

    def _run_member(self, member: Member) -> None:
        """Run one member and print its output until it exits."""
        argv = command(member, self._members, self._flags)
        with start_process(
            argv,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            errors="replace",
            process_group=0,  # otherwise the member would be signaled twice on Ctrl-C
        ) as process:
            self._running[member.name] = process
            if self._is_stopping:
                process.terminate()
            assert process.stdout is not None
            try:
                for line in process.stdout:
                    print_line(f"{member.name} | {line.rstrip()}")
            except OSError:  # the terminal was closed
                self._stop()
        del self._running[member.name]
        if self._is_stopping:
            self._kill_lingering_member()
        else:
            print_line(
                f"{member.name} | exited with status {process.returncode}. "
                f"To restart this member, run:\n{shlex.join(argv)}"
            )

    def _kill_lingering_member(self) -> None:
        """During shutdown, kill the only remaining member if it does not exit within LAST_EXIT_SECONDS.

        A leader is slow to exit if no other member is left to take over the leadership. Killing the member is safe,
        because all acknowledged writes are already on disk.
        """
        if len(self._running) == 1:
            (last,) = self._running.values()
            timer = threading.Timer(LAST_EXIT_SECONDS, last.kill)
            timer.daemon = True
            timer.start()

    def _print_summary(self) -> None:
        """Wait for a leader, and then print each running member's role and address and a sample etcdctl command."""
        roles: dict[Member, str] = {}
        while not roles or not all(roles.values()):
            time.sleep(POLL_SECONDS)
            roles = {member: role(member) for member in self._members if member.name in self._running}
        for member, each in roles.items():
            print_line(
                f"{member.name} is ready at {member.client_url} ({each}), with data directory {member.name}.etcd"
            )
        print_line(
            f"try: etcdctl --endpoints={','.join(member.client_url for member in roles)} endpoint status -w table"
        )


def print_line(text: str) -> None:
    """Print a line in a single write call, so that output from different threads is not interleaved."""
    print(f"{text}\n", end="", flush=True)


def role(member: Member) -> str:
    """Return ``leader`` or ``follower``, or an empty string if the member is not serving or has no leader."""
    try:
        with urlopen(Request(f"{member.client_url}/v3/maintenance/status", b"{}"), timeout=TIMEOUT_SECONDS) as response:
            status = json.load(response)
    except (OSError, ValueError):
        return ""
    if "leader" not in status:
        return ""
    return "leader" if status["leader"] == status["header"]["member_id"] else "follower"


def main(members: Sequence[Member] = MEMBERS) -> int:
    if find_spec("pyetcd.consensus.raft.raftcore") is None:
        print(NO_RAFT_EXTENSION, file=sys.stderr)
        return 1
    os.environ.update(exceptions(os.environ))
    return ClusterRunner(members, sys.argv[1:]).run()


if __name__ == "__main__":
    sys.exit(main())
