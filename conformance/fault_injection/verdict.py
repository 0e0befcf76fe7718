"""The result of a fault-injection test: its violations, and which faults it did and did not inject."""

from __future__ import annotations

from collections import Counter, defaultdict
from dataclasses import dataclass, field

from ..terminal import pluralize
from .faults.registry import NONE
from .guarantees import DESCRIPTIONS


@dataclass
class Violation:
    """A violation of a guarantee. The fields are the same as in the JSON report.

    Attributes:
        sentence: A description of what was observed.
        seconds: The time from the start of the test to the violation.
        faults: The injected faults, without those that turned out to be unnecessary for the violation.
        command: The command that injects these faults again.
        rounds: How many times the test tried to reproduce the violation, each time on new servers.
        again: How many times the violation was reproduced.
        also: Later violations of the same guarantee. Each key names the injected faults, and each value describes what
            was observed.
    """

    guarantee: str
    sentence: str
    seconds: float
    faults: list[str]
    command: str
    again: int = 0
    rounds: int = 0
    also: dict[str, str] = field(default_factory=dict)

    def headline(self) -> str:
        when = "without any fault" if self.faults == [NONE] else f"after {', '.join(self.faults)}"
        return f"{self.guarantee} ({DESCRIPTIONS[self.guarantee]}) {when}: {self.sentence}"

    def certainty(self) -> str:
        """Describe how reproducible the violation is, for example "certain: reproduced in 5 of 5 attempts"."""
        if not self.rounds:
            return "seen once, and not tried again"
        # Do not reword these three values. They appear in the JSON report, where users' scripts read them.
        likelihood = "certain" if self.again == self.rounds else "a matter of chance" if self.again else "rare"
        return f"{likelihood}: reproduced in {self.again} of {pluralize(self.rounds, 'attempt')}"


@dataclass
class HuntResult:
    """The result of a fault-injection test.

    Attributes:
        planned: The faults that were selected and that the machine and the servers support.
        skipped_faults: Maps each unsupported fault to the reason why it cannot be injected.
        checked: The guarantees that at least one round has exercised and checked.
        faults: How often each fault was injected.
        known: For each guarantee, the number of violations that the ``--known-violations`` file excuses.
    """

    name: str
    planned: tuple[str, ...] = ()
    skipped_faults: dict[str, str] = field(default_factory=dict)
    checked: set[str] = field(default_factory=set)
    violations: dict[str, Violation] = field(default_factory=dict)
    faults: Counter[str] = field(default_factory=Counter)
    known: Counter[str] = field(default_factory=Counter)
    rounds: int = 0
    requests: int = 0
    seconds: float = 0.0

    @property
    def not_tried(self) -> list[str]:
        """The planned faults that were not injected before the time limit."""
        return [fault for fault in self.planned if not self.faults[fault]]

    def state(self, guarantee: str) -> str:
        if guarantee in self.violations:
            return "violated"
        if guarantee in self.known:
            return "known violation"
        return "held" if guarantee in self.checked else "not checked"

    def summary(self) -> str:
        violated = f"{pluralize(len(self.violations), 'guarantee')} violated ({', '.join(self.violations)})"
        known = f", apart from known violations ({', '.join(self.known)})" if self.known else ""
        missed = f"; no time to try {pluralize(len(self.not_tried), 'fault')}: {', '.join(self.not_tried)}"
        found = violated if self.violations else "no violations"
        return f"{found} in {pluralize(self.rounds, 'round')}{known}{missed if self.not_tried else ''}"

    def describe_totals(self) -> str:
        counts = [count for fault, count in self.faults.items() if fault != NONE]
        faults = f"{pluralize(sum(counts), 'fault')} of {pluralize(len(counts), 'kind')}"
        return f"{pluralize(self.requests, 'request')} and {faults} in {self.seconds:.0f} s"

    def describe_unchecked(self) -> list[str]:
        names = [name for name in DESCRIPTIONS if self.state(name) == "not checked"]
        return [f"not checked: {', '.join(names)}"] if names else []

    def skip_messages(self) -> list[str]:
        by_reason = defaultdict(list)
        for fault, reason in self.skipped_faults.items():
            by_reason[reason].append(fault)
        return [f"skipped because {reason}: {', '.join(faults)}" for reason, faults in by_reason.items()]
