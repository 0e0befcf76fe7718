"""Network faults between members. Clients can still reach all members."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

from ..sandbox.network import Machine
from ..sandbox.node import Node
from .target_member import FaultTarget

Links = list[tuple[Node, Node]]
"""Directed links, as (sender, receiver)."""


def both_ways(node: Node, others: Sequence[Node]) -> Links:
    return [link for other in others for link in ((node, other), (other, node))]


@contextmanager
def cut_links(links: Links, disrupt: Callable[[Machine, Machine], None] = Machine.drop_packets_to) -> Iterator[None]:
    for source, target in links:
        disrupt(source.machine, target.machine)
    try:
        yield
    finally:
        for source, target in links:
            source.machine.restore_link_to(target.machine)


def cut_off(target: FaultTarget) -> None:
    _cut_temporarily(target, both_ways(target.node, target.others))


def mute(target: FaultTarget) -> None:
    _cut_temporarily(target, [(target.node, other) for other in target.others])


def deafen(target: FaultTarget) -> None:
    _cut_temporarily(target, [(other, target.node) for other in target.others])


def cut_one_link(target: FaultTarget) -> None:
    _cut_temporarily(target, both_ways(target.node, [target.random.choice(target.others)]))


def _cut_temporarily(target: FaultTarget, links: Links) -> None:
    with cut_links(links):
        target.wait(0.5, 8)


def slow_down(target: FaultTarget) -> None:
    target.node.machine.limit_bandwidth(target.random.choice(["200kbit", "1mbit"]))
    target.wait(1, 6)
    target.node.machine.restore_bandwidth()
