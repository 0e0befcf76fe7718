"""Network faults between members. Clients can still reach all members."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

from ..sandbox.network import Machine
from ..sandbox.node import Node
from .target import FaultTarget

Links = list[tuple[Node, Node]]
"""Directed links, as (sender, receiver)."""


def both_ways(node: Node, others: Sequence[Node]) -> Links:
    return [link for other in others for link in ((node, other), (other, node))]


@contextmanager
def cut(links: Links, how: Callable[[Machine, Machine], None] = Machine.lose) -> Iterator[None]:
    for source, target in links:
        how(source.machine, target.machine)
    try:
        yield
    finally:
        for source, target in links:
            source.machine.reach(target.machine)


def cut_off(victim: FaultTarget) -> None:
    _cut_for_a_while(victim, both_ways(victim.node, victim.others))


def mute(victim: FaultTarget) -> None:
    _cut_for_a_while(victim, [(victim.node, other) for other in victim.others])


def deafen(victim: FaultTarget) -> None:
    _cut_for_a_while(victim, [(other, victim.node) for other in victim.others])


def cut_one_link(victim: FaultTarget) -> None:
    _cut_for_a_while(victim, both_ways(victim.node, [victim.random.choice(victim.others)]))


def _cut_for_a_while(victim: FaultTarget, links: Links) -> None:
    with cut(links):
        victim.wait(0.5, 8)


def slow_down(victim: FaultTarget) -> None:
    victim.node.machine.slow_down(victim.random.choice(["200kbit", "1mbit"]))
    victim.wait(1, 6)
    victim.node.machine.speed_up()
