"""A simulated network that can delay, reorder, duplicate and drop messages."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from random import Random

from tests.datadriven import Command
from tests.simulation.clock import Clock

DEFAULT_DELAY = 0.002
RELEASE_SECONDS = 0.2


class Network:
    """The network between the simulated members.

    cut           pairs of sender and receiver between which no message arrives
    refusing      members to which connections are refused, although their processes run
    delay         the maximum delay of a message, in seconds
    loss          the fraction of messages that are lost
    repeats       the fraction of messages that arrive twice
    hold          by member, the fraction of its messages that wait for ``release``, as in a stuck connection
    lose_appends  whether messages with entries are lost while the small messages arrive
    """

    def __init__(self, clock: Clock, random: Random, ids: Iterable[int]) -> None:
        self.ids = set(ids)
        self.clock = clock
        self.random = random
        self._held: list[Callable[[], object]] = []
        self.heal()

    def heal(self) -> None:
        """End all network faults."""
        self.cut: set[tuple[int, int]] = set()
        self.refusing: set[int] = set()
        self.delay = DEFAULT_DELAY
        self.loss = self.repeats = 0.0
        self.lose_appends = self._isolates_next_leader = False
        self.release()

    def release(self) -> None:
        """Stop holding messages.  The held messages arrive in random order, even across a later partition."""
        self.hold: dict[int, float] = {}
        held, self._held = self._held, []
        for arrive in held:
            self.clock.at(self.clock.time + self.random.uniform(0.0, RELEASE_SECONDS), arrive)

    def isolate(self, inside: set[int]) -> None:
        outside = self.ids - inside
        self.cut |= {pair for a in inside for b in outside for pair in ((a, b), (b, a))}

    def isolate_next_leader(self) -> None:
        """Isolate the next member that wins an election, before its first entry leaves."""
        self._isolates_next_leader = True

    def elected(self, id: int) -> None:
        if self._isolates_next_leader:
            self._isolates_next_leader = False
            self.isolate({id})

    def send(self, sender: int, to: int, when: float, arrive: Callable[[], object], *, once: bool = False) -> bool:
        """Call ``arrive`` after the send time ``when`` plus a random delay. Return False if the message is lost.

        With ``once``, the message is never duplicated.
        """
        if (sender, to) in self.cut or self.random.random() < self.loss:
            return False
        for _ in range(2 if self.random.random() < self.repeats and not once else 1):
            if self.hold and self.random.random() < self.hold.get(sender, self.hold.get(to, 0.0)):
                self._held.append(arrive)
            else:
                self.clock.at(when + self.random.uniform(0.0, self.delay), arrive)
        return True


# -- script steps -------------------------------------------------------------------------------------------------


def _cut(network: Network, step: Command) -> None:
    sender, *others = map(int, step.words)
    network.cut |= {(sender, other) for other in others}


def _set(network: Network, step: Command) -> None:
    setattr(network, step.name, float(step.words[0]))


STEPS: dict[str, Callable[[Network, Command], None]] = {
    "cut": _cut,
    "isolate": lambda network, step: network.isolate(set(map(int, step.words))),
    "isolate-next-leader": lambda network, step: network.isolate_next_leader(),
    "heal-network": lambda network, step: network.heal(),
    "release": lambda network, step: network.release(),
    "lose-appends": lambda network, step: setattr(network, "lose_appends", True),
    "hold": lambda network, step: network.hold.update({int(step.words[1]): float(step.words[0])}),
    "delay": _set,
    "loss": _set,
    "repeats": _set,
}
