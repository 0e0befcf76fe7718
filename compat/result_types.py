"""The data model of a compatibility test: servers, clients, their observations, and the result matrix.

A client is a third-party library or application. A small test program uses the client and prints one line per
observation, in the form ``feature: text``. The same program runs against both servers. Comparing the lines of one
feature from both runs produces one cell of the result matrix.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from enum import Enum
from pathlib import Path
from typing import Protocol

BROKEN = "!broken"
"""The prefix with which a program reports that a feature failed unexpectedly and that it continues with the next."""


class NotRun(Exception):
    """The client could not be installed or started on this machine. The message gives the reason in one sentence."""


class Verdict(Enum):
    SAME = "same"
    DIFFERENT = "different"
    NOT_RUN = "not run"


@dataclass(frozen=True)
class Target:
    """A running server against which the clients are tested.

    - ``name`` is "official" for upstream etcd, or "ours" for the server under test.
    - ``endpoint`` is the ``host:port`` of the client port, without TLS.
    - ``restart`` stops the server with SIGTERM, starts it with the same data and port, and waits until it is healthy.
    - ``folder`` is a scratch directory that is removed after the run.
    - ``command`` is the server's command, for test programs that start their own servers. See ``pyetcd.launch``.
    - ``tools`` is the directory with etcdctl and etcd's other tools.
    """

    name: str
    endpoint: str
    restart: Callable[[], None]
    folder: Path
    command: str = ""
    tools: Path = Path()


@dataclass(frozen=True)
class Line:
    """One line of a test program's output, normalized to contain no addresses, times or random numbers."""

    feature: str
    text: str


@dataclass(frozen=True)
class Transcript:
    """The complete output of one client's test program against one server.

    ``failure`` is empty if the program exited with status 0, and describes the failure otherwise. ``seconds`` is the
    elapsed time.
    """

    lines: tuple[Line, ...]
    failure: str = ""
    seconds: float = 0.0
    measures: dict[str, float] = field(default_factory=dict)
    """Measurements such as ``objects/s``, which are shown side by side but never compared."""

    def lines_for(self, feature: str) -> tuple[str, ...]:
        return tuple(line.text for line in self.lines if line.feature == feature)


class Client(Protocol):
    """A third-party client under test, together with the test program that uses the client.

    ``features`` lists the areas that the test program covers, in order. Each feature is a column in the report.

    ``client_config.py`` loads a client from its ``client.toml``, and ``client_catalog.py`` lists all clients.
    """

    name: str
    title: str
    features: Sequence[str]
    flags: Sequence[str]
    known_differences: dict[str, str]
    fast: bool
    measured: bool
    """True if the client takes measurements, in which case the two targets run sequentially."""

    def prepare(self) -> None:
        """Install or build everything that the client needs, using the cache.

        Raises NotRun if a required tool is missing, or if the installation or the build fails.
        """

    def run(self, target: Target) -> Transcript:
        """Run the client's test program once against a server. Raises NotRun if it cannot start."""


@dataclass(frozen=True)
class Cell:
    """The result of testing one feature of one client against upstream etcd and the server under test.

    ``note`` says why the test did not run, or explains a known difference.
    """

    client: str
    feature: str
    official: tuple[str, ...] = ()
    ours: tuple[str, ...] = ()
    note: str = ""
    ran: bool = True

    @property
    def verdict(self) -> Verdict:
        if not self.ran:
            return Verdict.NOT_RUN
        return Verdict.SAME if self.official == self.ours else Verdict.DIFFERENT


@dataclass(frozen=True)
class Row:
    """The compatibility test results of one client, for all features.

    ``measures`` maps the name of each performance measurement to a pair of values. The first value is for upstream
    etcd, and the second is for the server under test.
    """

    client: str
    title: str
    cells: tuple[Cell, ...]
    measures: dict[str, tuple[float, float]] = field(default_factory=dict)
    seconds: float = 0.0

    @property
    def ran(self) -> bool:
        return any(cell.ran for cell in self.cells)


def compare_transcripts(client: Client, official: Transcript, ours: Transcript) -> tuple[Cell, ...]:
    """Compare a test program's output on upstream etcd (``official``) and on the server under test (``ours``).

    Return one Cell for each feature (tested area) that is in ``client.features`` or in either output. A feature is
    marked as not run if it has no output at all, or if its test failed on upstream etcd.

    If the program as a whole fails on only one of the two servers, an extra Cell named ``exit`` reports the failure.
    """
    declared = list(client.features)
    seen = dict.fromkeys([*declared, *(line.feature for line in (*official.lines, *ours.lines))])
    cells = [_cell(client, feature, official, ours) for feature in seen]
    if bool(official.failure) != bool(ours.failure):
        cells.append(
            Cell(client.name, "exit", (official.failure,), (ours.failure,), client.known_differences.get("exit", ""))
        )
    return tuple(cells)


def _cell(client: Client, feature: str, official: Transcript, ours: Transcript) -> Cell:
    expected, actual = official.lines_for(feature), ours.lines_for(feature)
    if broken := [text for text in expected if text.startswith(BROKEN)]:
        return Cell(
            client.name, feature, note=f"the client's test program failed on upstream etcd: {broken[0]}", ran=False
        )
    if not expected and not actual:
        reason = official.failure or "the test program printed no results for this feature"
        return Cell(client.name, feature, note=reason, ran=False)
    return Cell(client.name, feature, expected, actual, client.known_differences.get(feature, ""))
