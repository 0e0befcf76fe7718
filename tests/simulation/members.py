"""A simulation of complete members and their clients, checked against the reference model in tests/model.py."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import replace
from functools import partial
from pathlib import Path

from pyetcd.state.auth.store import ROOT
from pyetcd.state.cluster.membership import Membership
from pyetcd.state.mvcc.backend import Bucket
from tests.datadriven import Command
from tests.model import Put
from tests.simulation import traffic
from tests.simulation.changes import MEMBERSHIP_STEPS
from tests.simulation.client import Client
from tests.simulation.client_requests import REQUEST_STEPS
from tests.simulation.history import History
from tests.simulation.network import STEPS, Network
from tests.simulation.node import Node
from tests.simulation.world import World

CHECKPOINT_SECONDS = 1.1  # A lease gets no checkpoint within the first second after a renewal.
ELECTION_SECONDS = 4.0
SETTLE_SECONDS = 40.0
REPLICATED_BUCKETS = (Bucket.ALARM, Bucket.AUTH, Bucket.AUTH_USERS, Bucket.AUTH_ROLES, Bucket.LEASE)
QUIET_SECONDS = 12.0  # enough for all requests to finish and for lagging members to catch up
REMOVED_SECONDS = 1.0  # the time between a member's removal and its exit


class Members(World):
    """A cluster of ``size`` members with one client each. With size 0, ``add`` creates single nodes instead.

    ``options`` are the options of the ``members`` step, which script.py documents.
    """

    def __init__(self, directory: Path, seed: int = 0, size: int = 0, options: Collection[str] = ()) -> None:
        super().__init__(directory, seed)
        self._options = options
        self._traffic = traffic.Traffic(self.clock, self.random)
        self._targets: list[str] = []
        self._is_settled = False
        self.history = History(self.report)
        self.members: dict[str, Node] = {}
        self.clients: dict[str, Client] = {}
        self.removed: set[str] = set()
        self.network = Network(self.clock, self.random, range(1, size + 1))
        self._cluster: dict[int, Node] = {}
        self._founders = range(1, size + 1)
        if size:
            for id in self._founders:
                self._add_to_cluster(id, list(self._founders))
            self.run(ELECTION_SECONDS)

    @property
    def nodes(self) -> dict[str, Node]:
        """The nodes that have not been removed from the cluster and have not lost their WAL."""
        return {name: node for name, node in self.members.items() if name not in self.removed and not node.is_lost}

    def add(self, name: str) -> None:
        """Add a single node."""
        node = Node(name, len(self.members) + 1, self.clock, self.directory / name, self.history)
        self._add(node)
        self.run(1.0)

    def _add_to_cluster(self, id: int, founders: list[int]) -> None:
        from tests.simulation.cluster_node import ClusterNode  # This import needs the Raft extension.

        if id in self._cluster:
            return
        name, nodes = str(id), self._cluster
        node_arguments = name, id, self.clock, self.directory / name, self.history
        nodes[id] = node = ClusterNode(nodes, self.network, founders, self._follow_membership, *node_arguments)
        node.has_old_reads = "old-reads" in self._options
        if "long-log" in self._options:
            node.kept_entries = 10_000
        self.network.ids.add(id)
        self._add(node)

    def _add(self, node: Node) -> None:
        node.checkpoint_interval = CHECKPOINT_SECONDS if "checkpoints" in self._options else None
        node.config = node.config._replace(pre_vote="no-pre-vote" not in self._options)
        self.members[node.name] = node
        self.clients[node.name] = client = Client(node, self.history)
        node.serving = client.connect
        self.set_latency(node)
        node.start()

    def _follow_membership(self, membership: Membership) -> None:
        """Start the members that were added, and stop the members that were removed after a short delay."""
        for id in membership.members.keys() - self._cluster.keys() - set(self._founders):
            self.clock.at(self.clock.time, partial(self._add_to_cluster, id, []))
        for name in map(str, membership.removed):
            if name not in self.removed:
                self.clock.at(self.clock.time + REMOVED_SECONDS, partial(self._remove, name))

    def _remove(self, name: str) -> None:
        self.removed.add(name)
        if self.members[name].is_up:
            self.members[name].crash()

    def take(self, step: Command) -> None:
        """Run a step that adds a node, changes the network or the membership, or sends a client request."""
        if step.name == "member":
            self.add(step.words[0])
        elif step.name in self._cluster_steps:
            self._cluster_steps[step.name](step)
        elif step.name in STEPS:
            STEPS[step.name](self.network, step)
        elif step.name in MEMBERSHIP_STEPS:
            node = self.members.get(step.options["on"])
            if node is not None and node.is_up:
                node.loop.soon(MEMBERSHIP_STEPS[step.name], node, step)
        elif client := self.clients.get(step.options.get("on", next(iter(self.clients)))):
            client.user = step.options.get("as", ROOT)
            if step.name in traffic.STEPS:
                self._traffic.take(client, step)
            else:
                REQUEST_STEPS[step.name](client, step)

    # -- roles ------------------------------------------------------------------------------------------------------

    def leader(self) -> Node | None:
        """Return the running leader with the highest term."""
        leaders = [node for node in self.nodes.values() if node.is_up and node.member.is_leader]
        return max(leaders, key=lambda node: node.member.engine.term, default=None)

    def resolve(self, step: Command) -> Command:
        """Replace ``target`` and ``on=leader`` with the name of a member."""
        words = tuple(self._targets[-1] if word == "target" else word for word in step.words)
        on = step.options.get("on")
        if on not in ("target", "leader"):
            return replace(step, words=words)
        name = self._targets[-1] if on == "target" else self._choose("leader")
        return replace(step, words=words, options={**step.options, "on": name})

    def _choose(self, role: str) -> str:
        """Return a member with this role, or any member if no member has the role."""
        leader = self.leader()
        candidates = {
            "leader": [leader.name] if leader else [],
            "follower": [name for name, node in self.nodes.items() if node is not leader],
            "earlier": self._targets[-2:],
        }
        return self.random.choice(candidates[role] or list(self.nodes))

    # -- steps for the entire cluster -------------------------------------------------------------------------------

    @property
    def _cluster_steps(self) -> dict[str, Callable[[Command], object]]:
        return {
            "target": lambda step: self._targets.append(self._choose(step.words[0])),
            "await-leader": lambda step: self._await_leader(),
            "refuse": lambda step: self._refuse(int(step.words[0])),
            "slow-apply": self._slow_apply,
            "resume-all": lambda step: self._resume_all(),
            "start-all": lambda step: self._start_all(),
            "heal-all": lambda step: self._heal_all(),
            "settle": lambda step: self._settle(),
        }

    def _await_leader(self) -> None:
        before = self.leader()
        self._run_until(lambda: self.leader() not in (None, before), ELECTION_SECONDS, 0.02)

    def _run_until(self, condition: Callable[[], object], seconds: float, interval: float) -> bool:
        end = self.clock.time + seconds
        while not condition():
            if self.clock.time >= end:
                return False
            self.run(interval)
        return True

    def _refuse(self, id: int) -> None:
        """Refuse connections to a running member, so that the other members conclude that its process has exited."""
        self.network.refusing.add(id)
        for node in self.nodes.values():
            if node.is_up and node.id != id:
                node.loop.soon(node.member.peer_exited, id)

    def _slow_apply(self, step: Command) -> None:
        node = self.nodes.get(step.options["on"])
        if node is not None and node.is_up:
            node.slow_applies.seconds = float(step.words[0])
            self.history.leases.leader_may_lag = True

    def _resume_all(self) -> None:
        for node in self.nodes.values():
            node.loop.resume()

    def _start_all(self) -> None:
        for node in self.nodes.values():
            if not node.is_up:
                self.start(node)

    def _heal_all(self) -> None:
        for node in self.nodes.values():
            node.disk.heal()
            self.set_latency(node)
            if node.is_up:
                node.slow_applies.seconds = 0.0

    def _end_faults(self) -> None:
        self._traffic.stop()
        self.network.heal()
        self._resume_all()

    def _settle(self) -> None:
        """Check liveness: once all faults have ended, writes succeed and leases expire without any restart."""
        self._end_faults()
        self._heal_all()
        self._start_all()
        model, revision = self.history.model, self.history.seen

        def is_settled() -> bool:
            if self.history.seen == revision:
                self.clients[self._choose("leader")].ask(Put(b"settled", b"%d" % self.clock.time))
            return self.history.seen > revision and not model.leases

        if not self._run_until(is_settled, SETTLE_SECONDS, 1.0):
            problem = f"leases {sorted(model.leases)} did not expire" if model.leases else "no write succeeded"
            self.report(f"{problem} within {SETTLE_SECONDS} s after the last fault")
        self._is_settled = True

    # -- final checks -----------------------------------------------------------------------------------------------

    def finish(self) -> None:
        self._end_faults()
        self.run(0.0 if self._is_settled else QUIET_SECONDS)
        self.restart_all()
        self.run(QUIET_SECONDS)
        nodes = self.nodes.values()
        for node in nodes:
            self._check_node(node)
        if len({_state(node) for node in nodes}) != 1:
            self.report("the members have different states at the end of the simulation")
        self.history.check_denied()
        self.check()

    def _check_node(self, node: Node) -> None:
        model, client = self.history.model, self.clients[node.name]
        if node.store.revision != model.revision:
            self.report(f"member {node.name} finished at revision {node.store.revision}, expected {model.revision}")
        for watcher in client.watchers:
            watcher.check(to_the_end=True)
        for call in client.calls:
            if call.field != "watch":
                self.report(f"a {call.field} request that was sent at time {call.began} never finished")
        node.store.check()


def _state(node: Node) -> tuple[object, ...]:
    """Return the part of the node's state that must be identical on all members."""
    rows = tuple(tuple(node.backend.scan(bucket, b"", None)) for bucket in REPLICATED_BUCKETS)
    return node.store.hash_kv(0), node.member.membership.conf_state(), rows
