"""An in-memory cluster that executes replacement steps, and asserts that it keeps its quorum and its leader."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from pyetcd.migrate.methods.replace.membership_model import (
    ClusterView,
    MemberAddress,
    MemberPair,
    MemberView,
    is_quorum,
)
from pyetcd.migrate.methods.replace.steps import Action, next_pair, next_step, successor


def make_address(name: str, host: str = "10.0.0.1") -> MemberAddress:
    """Return a member address whose ports are derived from the name."""
    port = 2000 + int.from_bytes(name.encode(), "big") % 50000
    return MemberAddress(name, (f"http://{host}:{port}",), (f"http://{host}:{port + 1}",))


def member(id: int, at: MemberAddress, **facts: object) -> MemberView:
    there = MemberView(id, at.name, at.peer_urls, at.client_urls, is_healthy=True, applied_index=1000, version="3.7.1")
    return replace(there, **facts)  # type: ignore[arg-type]


def cluster(names: Iterable[str], leader: int = 1) -> ClusterView:
    """Return a cluster whose members have these names and the IDs 1, 2, 3 and so on."""
    return ClusterView(7, tuple(member(id, make_address(name)) for id, name in enumerate(names, 1)), leader)


class FakeCluster:
    """A simulated cluster. ``turn`` updates ``view``, and a test can also modify ``view`` directly."""

    def __init__(self, view: ClusterView, exchanges: Iterable[MemberPair]) -> None:
        self.view = view
        self.exchanges = list(exchanges)
        self.acts: list[str] = []
        self.restarted: list[int] = []
        self._ids = iter(range(100, 1000))

    def turn(self) -> str:
        """Execute at most one step. Return the reason if the step must wait, "over" if all steps are done, or ""."""
        exchange = next_pair(self.view, self.exchanges)
        if exchange is None:
            return "over"
        step = next_step(self.view, exchange)
        assert step is not None
        if obstacle := step.blocker(self.view, exchange):
            return obstacle
        self.acts.append(step.action.value)
        self._do(step.action, exchange)
        self._must_be_well()
        return ""

    def _do(self, act: Action, exchange: MemberPair) -> None:
        new = exchange.new_member(self.view)
        if act is Action.ADD:
            learner = member(
                next(self._ids), exchange.joins, name="", is_learner=True, is_healthy=False, applied_index=0
            )
            self.view = replace(self.view, members=(*self.view.members, learner))
        elif act is Action.START and new:
            self.change(new.id, name=exchange.joins.name, is_healthy=True)
        elif act is Action.CATCH_UP and new:
            self.change(new.id, applied_index=1000)
        elif act is Action.PROMOTE and new:
            assert new.applied_index == 1000, "promoted too early"
            self.change(new.id, is_learner=False)
        elif act is Action.COMPARE:
            self.exchanges[self.exchanges.index(exchange)] = replace(exchange, compared=True)
        elif act is Action.HAND_OVER and (next_leader := successor(self.view, exchange)):
            self.view = replace(self.view, leader=next_leader.id)
        elif act is Action.RESTART and new:
            self.restarted.append(new.id)
            self.change(new.id, version="3.7.1")
        elif act is Action.REMOVE:
            assert self.view.leader != exchange.leaver, "the leader was removed"
            self.view = replace(self.view, members=tuple(e for e in self.view.members if e.id != exchange.leaver))

    def _must_be_well(self) -> None:
        assert sum(each.is_learner for each in self.view.members) <= 1, "more than one learner"
        assert is_quorum(each.is_healthy for each in self.view.voters), "no quorum"

    def change(self, id: int, **facts: object) -> None:
        members = [replace(each, **facts) if each.id == id else each for each in self.view.members]  # type: ignore[arg-type]
        self.view = replace(self.view, members=tuple(members))

    def fail(self, id: int) -> None:
        """Take a member down. If it was the leader, another member becomes the leader."""
        self.change(id, is_healthy=False)
        if self.view.leader == id:
            voters = [each.id for each in self.view.voters if each.is_healthy]
            self.view = replace(self.view, leader=voters[0] if voters else 0)

    def finish(self, turns: int = 200) -> None:
        for _ in range(turns):
            if self.turn() == "over":
                return
        raise AssertionError(f"not finished after {turns} steps: {self.turn()}")

    def names(self) -> set[str]:
        return {each.name for each in self.view.members}
