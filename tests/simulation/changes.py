"""Script steps that change the membership or the leader. Each step runs in its own event loop iteration."""

from __future__ import annotations

from functools import partial

from pyetcd.state.cluster import membership_changes
from pyetcd.state.cluster.membership import MemberInfo
from tests.datadriven import Command
from tests.simulation.node import Node


def _add(node: Node, step: Command) -> None:
    id, *learner = step.words
    new = MemberInfo(int(id), (f"http://{id}",), is_learner=bool(learner))
    node.member.peers.prepare_member_add(partial(_propose, node, membership_changes.addition(new)))


def _remove(node: Node, step: Command) -> None:
    _propose(node, membership_changes.removal(int(step.words[0])))


def _promote(node: Node, step: Command) -> None:
    _propose(node, membership_changes.promotion(int(step.words[0])))


def _transfer_leadership(node: Node, step: Command) -> None:
    node.member.transfer_leader(int(step.words[0]))


def _propose(node: Node, change: membership_changes.ConfChange) -> None:
    """Propose a membership change and ignore the result."""
    node.member.propose_conf_change(change, lambda result: None)


MEMBERSHIP_STEPS = {"add": _add, "remove": _remove, "promote": _promote, "lead": _transfer_leadership}
