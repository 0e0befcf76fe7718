"""What a hunt has found, in words for people."""

from __future__ import annotations

from collections import Counter, defaultdict
from dataclasses import dataclass, field

from .faults.table import NONE
from .guarantees import MEANINGS


@dataclass
class Find:
    """A broken guarantee, and how to see it again.

    faults   what had happened to the server; fewer, where those have shown it again
    command  plays them once more
    again    in so many rounds
    rounds   of so many that were played as the command says, each on new servers
    also     a sentence for the other faults after which the same guarantee broke later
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
        return f"{self.guarantee} ({MEANINGS[self.guarantee]}) {when}: {self.sentence}"

    def certainty(self) -> str:
        if not self.rounds:
            return "seen once, and not tried again"
        word = "certain" if self.again == self.rounds else "a matter of chance" if self.again else "rare"
        return f"{word}: it came again {self.again} of {self.rounds} times"


@dataclass
class Verdict:
    """The result of a hunt.

    left_out  the reason for each fault that was not possible
    faults    how often each happened
    known     how often each guarantee broke in a way that is accepted
    """

    name: str
    left_out: dict[str, str] = field(default_factory=dict)
    finds: dict[str, Find] = field(default_factory=dict)
    faults: Counter[str] = field(default_factory=Counter)
    known: Counter[str] = field(default_factory=Counter)
    rounds: int = 0
    calls: int = 0
    seconds: float = 0.0

    def summary(self) -> str:
        found = f"{len(self.finds)} broken ({', '.join(self.finds)})" if self.finds else "nothing wrong"
        known = f", besides what is known ({', '.join(self.known)})" if self.known else ""
        return f"{found} in {self.rounds} rounds{known}"

    def effort(self) -> str:
        return (
            f"{self.calls} calls and {self.faults.total()} faults of {len(self.faults)} kinds in {self.seconds:.0f} s"
        )

    def omissions(self) -> list[str]:
        by_reason = defaultdict(list)
        for fault, reason in self.left_out.items():
            by_reason[reason].append(fault)
        return [f"left out, because {reason}: {', '.join(faults)}" for reason, faults in by_reason.items()]
