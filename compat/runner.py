"""Run each client against upstream etcd and the server under test, and compare what the client observes."""

from __future__ import annotations

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from pyetcd.launch.program import NotReady

from .result_types import Cell, Client, NotRun, Row, Transcript, compare_transcripts
from .server_launcher import running_server


@dataclass(frozen=True)
class Commands:
    """The commands that start upstream etcd and the server under test, and the directory that contains etcd's tools."""

    official: str
    ours: str
    tools: Path


def run_client(client: Client, commands: Commands) -> Row:
    """Test a client and return its results.

    If the client cannot be installed or started, its features are marked as not run.
    """
    started_at = time.monotonic()
    try:
        client.prepare()
        official, ours = _run_on_both(client, commands)
    except NotRun as reason:
        return Row(client.name, client.title, not_run(client, str(reason)))
    measurements = {
        name: (value, ours.measures[name]) for name, value in official.measures.items() if name in ours.measures
    }
    return Row(
        client.name,
        client.title,
        compare_transcripts(client, official, ours),
        measurements,
        time.monotonic() - started_at,
    )


def not_run(client: Client, reason: str) -> tuple[Cell, ...]:
    return tuple(Cell(client.name, feature, note=reason, ran=False) for feature in client.features)


def _run_on_both(client: Client, commands: Commands) -> tuple[Transcript, Transcript]:
    """Run a client against both upstream etcd and the server under test.

    If the client measures performance, the two runs are sequential. Otherwise, the runs are concurrent, because they
    spend most of their time waiting for leases to expire and for servers to restart.
    """
    jobs: list[Callable[[], Transcript]] = [
        lambda: _run_on_server(client, commands, "official", commands.official),
        lambda: _run_on_server(client, commands, "ours", commands.ours),
    ]
    with ThreadPoolExecutor(1 if client.measured else 2) as pool:
        futures = [pool.submit(job) for job in jobs]
        return futures[0].result(), futures[1].result()


def _run_on_server(client: Client, commands: Commands, name: str, command: str) -> Transcript:
    """Run a client's test program against one server, and return its output.

    If the server under test fails to start or restart, the test is reported as failed and not as skipped.
    """
    try:
        with running_server(name, command, commands.tools, client.flags) as target:
            return client.run(target)
    except NotReady as error:
        if name == "official":
            raise NotRun(error.sentence) from None
        return Transcript((), error.sentence)
