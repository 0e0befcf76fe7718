"""Generate random field values, with a bias toward edge cases."""

from __future__ import annotations

from dataclasses import dataclass, field
from random import Random

KEYS = ['"a"', '"b"', '"c"', '"a/1"', '"a/2"', '"b/1"'] + [f'"k{i}"' for i in range(8)]
ODD_KEYS = ['"\\x00"', '"\\xff"', '"\\xff\\xff"', '"a\\x00"', '"k"', '"zz"', '""']
ENDS = ['"\\x00"', '"a0"', '"b"', '"c"', '"l"', '"k4"', '"z"', '"a"', '"\\xff"', '"a/2"']
LEASES = list(range(1, 7))
USERS = ["u1", "u2", "nobody"]
ROLES = ["r1", "r2", "nobody"]


@dataclass
class StoreModel:
    """The request generator's model of the servers' state.

    The model lets the generator choose between valid and invalid values, such as an existing or an unknown watch ID.
    """

    revision: int = 1
    compacted: int = 0
    watchers: dict[str, set[int]] = field(default_factory=dict)  # stream name → watch IDs
    tokens: list[str] = field(default_factory=list)
    auth: bool = False
    server_chosen_leases: int = 0  # the number of server-chosen lease IDs so far
    salted: bool = False  # salted passwords are stored, so the Hash responses cannot match
    keep_alive: bool = False
    members: int = 1
    down: int = 0  # the number of the member that is down, or 0
    leader: int = 1

    def running(self) -> list[int]:
        return [number for number in range(1, self.members + 1) if number != self.down]


class RandomValues:
    """Generates one random field value at a time."""

    def __init__(self, random: Random, model: StoreModel) -> None:
        self.random = random
        self.model = model

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def key(self) -> str:
        return self.random.choice(ODD_KEYS if self.chance(0.06) else KEYS)

    def range_end(self) -> str:
        return self.random.choice(ENDS if self.chance(0.9) else KEYS + ODD_KEYS)

    def value(self) -> str:
        if self.chance(0.01):
            return f'"x"*{self.random.choice([100, 3000, 40000])}'
        return f'"{self.random.choice(["", "v", "w", str(self.random.randrange(100))])}"'

    def revision(self) -> int:
        now = self.model.revision
        return self.random.choice(
            [
                0,
                0,
                now,
                now + 1,
                now - 1,
                max(1, now - self.random.randrange(30)),
                self.model.compacted,
                1,
                -1,
                now + 100,
            ]
        )

    def lease(self) -> str:
        return str(self.random.choice(LEASES))

    def flag(self, name: str, probability: float = 0.3) -> str:
        return f" {name}: true" if self.chance(probability) else ""

    def number(self, name: str, values: list[int], probability: float) -> str:
        return f" {name}: {self.random.choice(values)}" if self.chance(probability) else ""
