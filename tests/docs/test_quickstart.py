"""Run the quick start, and compare its output with the page."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from pathlib import Path

from pyetcd.launch.etcd_process import LOCALHOST, EtcdProcess
from tests.doc_pages import blocks
from tests.docs.shell import commands, run_on_free_ports
from tests.e2e.transcript import Background, Side
from tests.servers import command_under_test
from tests.upstream_tools import require_tool

PAGE = "getting-started/quickstart.md"
PROMPTS = ("compares:", "success requests (get, put, del):", "failure requests (get, put, del):")
GRANTED = re.compile(r"lease (\w+) granted")


def calls() -> Iterator[tuple[list[str], str]]:
    """Yield the arguments and the expected output of each etcdctl command."""
    (session,) = blocks(PAGE, "console")
    session = re.sub(r"(lease grant |TTL\()\d+", r"\g<1>600", session)  # The lease must outlive the next commands.
    for call in session.split("$ etcdctl ")[1:]:
        command, _, printed = call.partition("\n")
        yield shlex.split(command), printed


def printed_by(side: Side, arguments: list[str], expected: str) -> str:
    """Return the output of a command. A watch is stopped when it has printed the expected number of lines."""
    if arguments[0] == "watch":
        with Background(side, *arguments) as watch:
            return "".join(watch.wait_for(expected.count("\n")))
    if arguments[0] != "txn":
        done = side.run(*arguments)
        return done.stdout + "".join(line for line in done.stderr.splitlines(True) if line.startswith("Error:"))
    # A terminal shows the typed input between the prompts.
    typed, found, _ = expected.partition("SUCCESS\n")
    responses = "".join(line for line in typed.splitlines(True) if line.strip() not in PROMPTS)
    return typed + found + side.run(*arguments, stdin=responses).stdout.partition(found)[2]


def test_etcdctl_session_prints_the_documented_output(tmp_path: Path) -> None:
    require_tool("etcdctl")
    with EtcdProcess(command_under_test(), tmp_path, advertised=LOCALHOST) as server:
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


def test_tutorial_prints_the_documented_output(tmp_path: Path) -> None:
    require_tool("etcdctl")
    (etcdctl_output,) = blocks(PAGE, "text")
    assert run_on_free_ports(commands(PAGE), tmp_path) == f"{etcdctl_output}hello\n"
