"""Run the workloads of loads.py on one server of each contestant."""

import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.bench.loads import SETTINGS, Row, Setting
from tests.bench.measure import settle
from tests.bench.rounds import SERVER_CPU, Commands, Rows, Samples, field, load_servers
from tests.bench.tools import Load
from tests.servers import Server
from tests.upstream_tools import ROOT

RESULTS_DIRECTORY = ROOT / "build" / "bench"
ROUND_DIVISOR = 8
"""A round performs this fraction of a workload's operations."""
PUBLISHED = {
    "put-100": "Put",
    "put-1": "Put from a single client",
    "range-random": "Linearizable read",
    "list-1000": "List of 1,000 keys",
    "txn-k8s": "Kubernetes transaction",
    "watch-fan-out": "Watch event, with 1,000 watchers of one key",
    "lease-keep-alive": "Lease renewal",
}
"""The page's titles for the workloads that it shows."""


@contextmanager
def scratch() -> Iterator[Path]:
    """Yield a temporary directory in the clone, because /tmp may be in memory."""
    RESULTS_DIRECTORY.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=RESULTS_DIRECTORY) as folder:
        yield Path(folder)


@contextmanager
def serving(
    commands: Commands, flags: Sequence[str] = (), configure: Callable[[Server], None] = lambda server: None
) -> Iterator[dict[str, Server]]:
    with ExitStack() as stack:
        servers = {}
        for name, command in commands.items():
            server = Server(command, stack.enter_context(scratch()), flags, cpu=SERVER_CPU)
            configure(server)
            servers[name] = stack.enter_context(server)
        yield servers


@contextmanager
def prepared(commands: Commands, setting: Setting) -> Iterator[dict[str, Server]]:
    with serving(commands, setting.flags, setting.configure) as servers:
        for server in servers.values():
            setting.prepare(server)
        settle(*(server.pid for server in servers.values()))
        yield servers


def run_row(row: Row, servers: Mapping[str, Server], rounds: int) -> tuple[Samples, dict[str, list[Load]]]:
    pids = {name: [server.pid] for name, server in servers.items()}
    return load_servers(pids, rounds, lambda name, _: row.run(servers[name], row.total // ROUND_DIVISOR))


def _requests(commands: Commands, rounds: int, titles: Mapping[str, str]) -> Rows:
    for setting in SETTINGS:
        if rows := [row for row in setting.rows if row.name in titles]:
            with prepared(commands, setting) as servers:
                for row in rows:
                    cpu, loads = run_row(row, servers, rounds)
                    yield f"{titles[row.name]} (µs)", cpu
                    if row.name == "put-100":
                        yield "p99 latency of the puts (ms)", field(loads, "p99")


def requests(commands: Commands, rounds: int) -> Rows:
    return _requests(commands, rounds, PUBLISHED)


def other_requests(commands: Commands, rounds: int) -> Rows:
    rows = [row for setting in SETTINGS for row in setting.rows if row.name not in PUBLISHED]
    return _requests(commands, rounds, {row.name: row.work for row in rows})
