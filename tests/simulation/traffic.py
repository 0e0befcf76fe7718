"""Clients that keep sending requests to one member while a script injects faults."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from itertools import count
from random import Random

from pyetcd.state.auth.store import ROOT
from tests.datadriven import Command
from tests.model import Model, Put, Range
from tests.simulation.client import Client
from tests.simulation.clock import Clock
from tests.simulation.workload import Workload

FIRST_LEASE = 1000  # above the IDs that scripts use


class Traffic:
    """The background clients of a simulation.  They do not wait for a response before they send the next request."""

    def __init__(self, clock: Clock, random: Random, model: Model) -> None:
        self._clock = clock
        self._random = random
        self.numbers = count(FIRST_LEASE)
        self._stopped = False
        self._workload = Workload(random, model, self.numbers)

    def take(self, client: Client, step: Command) -> None:
        """Start the client that a ``writer``, ``reader`` or ``holder`` step describes."""
        actions = {
            "writer": lambda: client.ask(Put(b"w", b"%d" % next(self.numbers))),
            "reader": lambda: client.ask(Range(b"w")),
            "holder": Holder(client, step, self._random, self.numbers.__next__).act,
        }
        self._repeat(float(step.words[0]), actions[step.name])

    def send(self, client: Client, kinds: Sequence[str]) -> None:
        """Send a random request. Each of ``kinds`` names a method of Workload."""
        client.user = ROOT
        getattr(self._workload, self._random.choice(kinds).replace("-", "_"))(client)
        client.user = ROOT

    def send_many(self, client: Client, step: Command) -> None:
        """Run a ``send`` step."""
        total, *kinds = step.words
        for number in range(int(total)):
            if delay := number * float(step.options.get("every", 0)):
                self._clock.at(self._clock.time + delay, lambda: self._stopped or self.send(client, kinds))
            else:
                self.send(client, kinds)

    def start_load(self, clients: Callable[[], list[Client]], interval: float, kinds: Sequence[str]) -> None:
        """Keep sending short bursts of random requests to random members."""

        def burst() -> None:
            for _ in range(self._random.choice((1, 1, 2, 4)) if (serving := clients()) else 0):
                self.send(self._random.choice(serving), kinds)

        self._repeat(interval, burst)

    def stop(self) -> None:
        self._stopped = True

    def _repeat(self, interval: float, action: Callable[[], object]) -> None:
        if not self._stopped:
            action()
            due = self._clock.time + interval * self._random.uniform(0.5, 1.5)
            self._clock.at(due, lambda: self._repeat(interval, action))


class Holder:
    """Grants a lease, renews it several times, and then revokes it or lets it expire, over and over.

    While its member does not respond, the holder keeps trying to renew the same lease.
    """

    def __init__(self, client: Client, step: Command, random: Random, next_id: Callable[[], int]) -> None:
        self._client = client
        self._ttl = int(step.options.get("ttl", 2))
        self._max_renewals = int(step.options.get("renewals", 20))
        self._random = random
        self._next_id = next_id
        self._lease = 0
        self._renewals_left = 0
        self._grant_intervals_left = 0  # the number of intervals until an unanswered grant is abandoned

    def act(self) -> None:
        client, random = self._client, self._random
        if self._renewals_left > 0:
            self._renew()
            if random.random() < 0.1:
                client.time_to_live(self._lease)
        elif self._grant_intervals_left:
            self._grant_intervals_left -= 1
        else:
            if self._lease and random.random() < 0.3:
                client.revoke(self._lease)
            self._lease, self._grant_intervals_left = self._next_id(), 4
            client.grant(self._lease, self._ttl, then=partial(self._granted, self._lease))

    def _granted(self, lease: int) -> None:
        if lease == self._lease:
            self._renewals_left, self._grant_intervals_left = self._random.randint(1, self._max_renewals), 0
            self._renew()

    def _renew(self) -> None:
        self._client.keep(self._lease, then=partial(self._renewed, self._lease))

    def _renewed(self, lease: int, ttl: int) -> None:
        if lease == self._lease:
            self._renewals_left = self._renewals_left - 1 if ttl else 0


STEPS = ("writer", "reader", "holder")
