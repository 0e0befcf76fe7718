"""The data model of a test case, which is a sequence of steps, each with etcd's recorded response."""

from __future__ import annotations

import enum
from dataclasses import dataclass, field, replace
from pathlib import Path


class StepKind(enum.Enum):
    """What a step of a test case does, such as sending a request, reading from a stream or killing a member."""

    CALL = "call"  # a complete call, which blocks until it ends
    FILL = "fill"  # repeat a call for a range of numbers; only the last response is recorded
    OPEN = "open"  # start a call and give it a name
    SEND = "send"
    EXPECT = "expect"  # read the next messages of a named call
    QUIET = "quiet"  # no message may arrive for the given time
    END = "end"  # read a named call up to its final status
    HALF_CLOSE = "half-close"
    CANCEL = "cancel"
    SLEEP = "sleep"
    RESTART = "restart"
    KILL = "kill"  # kill one member of a cluster, as in a crash
    START = "start"  # restart a killed member
    LEAD = "lead"  # make a member the leader
    HTTP = "http"
    SETTLE = "settle"  # read all responses that a watch stream has so far
    EVENTS = "events"  # read watch events up to a revision, however they are batched
    SNAPSHOT = "snapshot"  # read an entire snapshot and summarize its properties


RECORDED_KINDS = frozenset(
    {
        StepKind.CALL,
        StepKind.FILL,
        StepKind.EXPECT,
        StepKind.QUIET,
        StepKind.END,
        StepKind.HTTP,
        StepKind.SETTLE,
        StepKind.EVENTS,
        StepKind.SNAPSHOT,
    }
)
"""The kinds of steps that have an outcome to compare."""


@dataclass(frozen=True, slots=True)
class ResponseMessage:
    """One message from the server. For a large message, only the size and SHA-256 are kept, and ``body`` is None."""

    body: bytes | None
    size: int
    digest: str = ""


@dataclass(frozen=True, slots=True)
class Status:
    """The status that ended a call. If the client ended the call, the server sent no status and ``text`` is None."""

    code: str
    text: str | None = None


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of a test step: the response messages in order, and the status if the call ended during the step."""

    responses: tuple[ResponseMessage, ...] = ()
    status: Status | None = None


@dataclass(slots=True)
class Step:
    """One step of a test case, such as a request with its recorded response.

    ``source`` holds the step's lines from the case file, including continuation lines and lines that capture variables.
    ``leading_lines`` holds the blank lines and comments above the step.
    """

    kind: StepKind
    line: int
    source: list[str]
    leading_lines: list[str] = field(default_factory=list)
    client: str = "a"
    name: str = ""  # the name of the stream
    method: str = ""  # KV.Range, /some/path, or GET /health
    options: dict[str, str] = field(default_factory=dict)
    request: str = ""
    count: int = 1
    revision: int = 0
    any_order: bool = False
    seconds: float = 0.0
    numbers: range = range(0)
    member: int = 0  # members are numbered from 1, in order of ID
    captures: dict[str, str] = field(default_factory=dict)  # variable name → field path in the response
    outcome: Outcome | None = None
    captured: dict[str, int | str] = field(default_factory=dict)  # the recorded values of the captures

    @property
    def sorts_responses(self) -> bool:
        """Whether this step's responses are sorted by watch ID before they are compared.

        Sorting is necessary because the order of responses for different watchers is undefined.
        """
        return self.any_order or self.kind is StepKind.SETTLE

    def expand(self) -> list[Step]:
        """Return one step for each request of a ``fill`` step. Any other step stands for itself."""
        if self.kind is not StepKind.FILL:
            return [self]
        texts = (self.request.replace("{i}", str(each)).replace("{i:03}", f"{each:03}") for each in self.numbers)
        return [replace(self, kind=StepKind.CALL, request=text) for text in texts]


@dataclass(slots=True)
class Case:
    """A test case that was parsed from a file: a sequence of steps with etcd's recorded responses."""

    path: Path
    name: str  # relative path without suffix: kv/range_limit
    title: str
    headers: dict[str, str]
    preamble: list[str]
    steps: list[Step]
    trailing_lines: list[str] = field(default_factory=list)

    @property
    def group(self) -> str:
        return self.headers.get("group") or self.name.split("/")[0]

    @property
    def rules(self) -> list[str]:
        return [part.strip() for part in self.headers.get("rule", "").split(",") if part.strip()]

    @property
    def kubernetes_effect(self) -> str:
        """How a failure of this case would affect Kubernetes, or "" if the case does not test Kubernetes requests."""
        return self.headers.get("kubernetes", "")

    @property
    def kubernetes_since(self) -> str:
        """The Kubernetes version that added the requests of this case, or "" if all covered versions send them."""
        return self.headers.get("since", "")

    @property
    def tests_periodic_progress(self) -> bool:
        return any("progress-notify-interval" in flag for flag in self.flags)

    @property
    def flags(self) -> list[str]:
        return self.headers.get("server", "").split()

    @property
    def members(self) -> int:
        return int(self.headers.get("members", "1"))

    @property
    def needs(self) -> set[str]:
        """What this case requires of the server under test.

        The set can contain ``fresh``, which means a newly started server, ``managed``, which means a server that this
        tool can restart or start with flags, and ``dedicated``, which means a server without other users.
        """
        found = set(self.headers.get("needs", "").split())
        if self.flags or self.members > 1 or any(step.kind is StepKind.RESTART for step in self.steps):
            found.add("managed")
        return found

    @property
    def recorded(self) -> bool:
        return all(step.outcome is not None for step in self.steps if step.kind in RECORDED_KINDS)
