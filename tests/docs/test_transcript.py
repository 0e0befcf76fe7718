"""The session of docs/getting-started/quickstart.md is what a reader sees who types the same."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from pathlib import Path

from pyetcd.launch.etcd_process import LOCALHOST, EtcdProcess
from tests.e2e.transcript import Background, Side
from tests.pages import DOCS
from tests.peers import need
from tests.servers import our_command

SESSION = re.compile(r"^## What it looks like\n.*?^```\n(.*?)^```", re.DOTALL | re.MULTILINE)
PROMPTS = ("compares:", "success requests (get, put, del):", "failure requests (get, put, del):")
GRANTED = re.compile(r"lease (\w+) granted")


def calls() -> Iterator[tuple[list[str], str]]:
    """(arguments of etcdctl, what is printed below them)."""
    (session,) = SESSION.findall((DOCS / "getting-started/quickstart.md").read_text())
    for call in session.split("$ etcdctl ")[1:]:
        command, _, printed = call.partition("\n")
        yield shlex.split(command), printed


def printed_by(side: Side, arguments: list[str], expected: str) -> str:
    """What this call prints now; a watch is stopped when it has printed as much as expected."""
    if arguments[0] == "watch":
        with Background(side, *arguments) as watch:
            return "".join(watch.wait_for(expected.count("\n")))
    if arguments[0] != "txn":
        done = side.run(*arguments)
        return done.stdout + "".join(line for line in done.stderr.splitlines(True) if line.startswith("Error:"))
    # On a terminal what is typed stands between the prompts.
    typed, found, _ = expected.partition("SUCCESS\n")
    answers = "".join(line for line in typed.splitlines(True) if line.strip() not in PROMPTS)
    return typed + found + side.run(*arguments, stdin=answers).stdout.partition(found)[2]


def test_the_session_with_etcdctl(tmp_path: Path) -> None:
    need("etcdctl")
    with EtcdProcess(our_command(), tmp_path, advertised=LOCALHOST) as server:
        side, seen = Side(server), 0
        for arguments, expected in calls():
            arguments = [re.sub("^694da2.*", "{lease}", each) for each in arguments]
            got = printed_by(side, arguments, expected)
            if granted := GRANTED.match(got):
                side.leases["lease"] = granted[1]
            lease = side.leases.get("lease", "none")
            expected = re.sub(r"694da2\w+", lease, expected.replace("127.0.0.1:2379", server.endpoint))
            assert side.mask(got) == side.mask(expected), arguments
            seen += 1
    assert seen > 10
