"""A simulation of complete members and their clients, checked against the reference model in tests/model.py."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import replace
from functools import partial
from pathlib import Path

from pyetcd.state.auth.store import ROOT
from pyetcd.state.cluster.alarms import CORRUPT
from pyetcd.state.cluster.membership import Membership
from tests.datadriven import Command
from tests.model import Put
from tests.simulation import traffic
from tests.simulation.activities import Activities, is_active
from tests.simulation.changes import MEMBERSHIP_STEPS
from tests.simulation.client import Client
from tests.simulation.client_requests import REQUEST_STEPS
from tests.simulation.history import History
from tests.simulation.network import STEPS, Network
from tests.simulation.node import Node
from tests.simulation.recovery_probe import schedule_probe
from tests.simulation.thresholds import DEFAULT_TUNING, Tuning
from tests.simulation.timely_renewals import check_timely_renewals
from tests.simulation.world import World

CHECKPOINT_SECONDS = 1.1  # A lease gets no checkpoint within the first second after a renewal.
PROBES = {"file-removal": 0.6, "wal-rotation": 0.1, "membership-change-end": 1.0, "snapshot-install-end": 1.0}
"""The probability with which a transition triggers a recovery probe."""
ROLES = ("leader", "follower", "learner", "any")
ELECTION_SECONDS = 4.0
SETTLE_SECONDS = 40.0
QUIET_SECONDS = 30.0  # enough for all requests to finish and for lagging members to catch up
REMOVED_SECONDS = 1.0  # the time between a member's removal and its exit


class Members(World):
    """A cluster of ``size`` members with one client each. With size 0, ``add`` creates single nodes instead.

    ``options`` are the options of the ``members`` step, which script.py documents.
    """

    def __init__(
        self,
        directory: Path,
        seed: int = 0,
        size: int = 0,
        options: Collection[str] = (),
        tuning: Tuning = DEFAULT_TUNING,
    ) -> None:
        super().__init__(directory, seed)
        self._options = options
        self._tuning = tuning._replace(kept_entries=10_000) if "long-log" in options else tuning
        self._targets: list[str] = []
        self._awaited: Command | None = None
        self.activities = Activities(self._on_transition)
        self.history = History(self.report)
        self._traffic = traffic.Traffic(self.clock, self.random, self.history.model)
        self.members: dict[str, Node] = {}
        self.clients: dict[str, Client] = {}
        self.removed: set[str] = set()
        self.network = Network(self.clock, self.random, range(1, size + 1))
        self._cluster: dict[int, Node] = {}
        self._founders = range(1, size + 1)
        if size:
            for id in self._founders:
                self._add_to_cluster(id, list(self._founders))
            self._run_until(lambda: len(self._serving()) == size, ELECTION_SECONDS, 0.2)

    @property
    def nodes(self) -> dict[str, Node]:
        """The nodes that have not been removed from the cluster and have not lost their WAL."""
        return {name: node for name, node in self.members.items() if name not in self.removed and not node.is_lost}

    def add(self, name: str) -> None:
        """Add a single node."""
        node = Node(name, len(self.members) + 1, self.clock, self.directory / name, self.history, self._tuning)
        self._add(node)
        self.run(1.0)

    def _add_to_cluster(self, id: int, founders: list[int]) -> None:
        from tests.simulation.cluster_node import ClusterNode  # This import needs the Raft extension.

        if id in self._cluster:
            return
        name, nodes = str(id), self._cluster
        node_arguments = name, id, self.clock, self.directory / name, self.history, self._tuning
        nodes[id] = node = ClusterNode(nodes, self.network, founders, self._follow_membership, *node_arguments)
        node.has_old_reads = "old-reads" in self._options
        self.network.ids.add(id)
        self._add(node)

    def _add(self, node: Node) -> None:
        node.checkpoint_interval = CHECKPOINT_SECONDS if "checkpoints" in self._options else None
        node.config = node.config._replace(
            pre_vote="no-pre-vote" not in self._options, heartbeat_interval=self._tuning.heartbeat_ms
        )
        node.observer = self.activities.observe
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
        if name in self.members and self.members[name].is_up:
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
            elif step.name == "send":
                self._traffic.send_many(client, step)
            else:
                REQUEST_STEPS[step.name](client, step)

    # -- roles ------------------------------------------------------------------------------------------------------

    def leader(self) -> Node | None:
        """Return the running leader with the highest term."""
        leaders = [node for node in self.nodes.values() if node.is_up and node.member.is_leader]
        return max(leaders, key=lambda node: node.member.engine.term, default=None)

    def resolve(self, step: Command) -> Command:
        """Replace ``target`` and roles such as ``on=leader`` with the name of a member."""
        words, options = step.words, step.options
        if step.name not in ("add", "target"):
            words = tuple(map(self._name, words))
        if "on" in options:
            options = {**options, "on": self._name(options["on"])}
        return replace(step, words=words, options=options)

    def _name(self, word: str) -> str:
        return self._targets[-1] if word == "target" else self._choose(word) if word in ROLES else word

    def _choose(self, role: str) -> str:
        """Return a member with this role, or any member if no member has the role."""
        leader = self.leader()
        candidates = {
            "leader": [leader.name] if leader else [],
            "follower": [name for name, node in self.nodes.items() if node is not leader],
            "earlier": self._targets[-2:],
            "learner": [str(id) for id in self.history.roster.learners],
            "any": [],
        }
        return self.random.choice(candidates[role] or list(self.nodes))

    def _serving(self) -> list[Client]:
        return [client for client in self.clients.values() if client.node.methods]

    # -- state transitions ------------------------------------------------------------------------------------------

    def _await(self, step: Command) -> None:
        """Advance the clock to the end of the event loop iteration in which a member makes the transition."""
        node = self.nodes.get(step.options.get("on", ""))
        if node is None or not is_active(node, step.words[0]):
            self._awaited = step
            self.run(float(step.words[1]))
            self._awaited = None

    def _on_transition(self, node: Node, name: str) -> None:
        if self.random.random() < PROBES.get(name, 0.3 if node.is_installing else 0.0):
            schedule_probe(node)
        step = self._awaited
        if step is not None and step.words[0] == name and step.options.get("on", node.name) == node.name:
            self._targets.append(node.name)
            self.is_at_transition = True
            self.clock.interrupt()

    # -- steps for the entire cluster -------------------------------------------------------------------------------

    @property
    def _cluster_steps(self) -> dict[str, Callable[[Command], object]]:
        return {
            "target": lambda step: self._targets.append(self._choose(step.words[0])),
            "await": self._await,
            "await-quorum": lambda step: self._run_until(self._has_quorum, ELECTION_SECONDS, 0.1),
            "load": lambda step: self._traffic.start_load(self._serving, float(step.words[0]), step.words[1:]),
            "depose": lambda step: self._depose(step.words[0]),
            "await-leader": lambda step: self._await_leader(),
            "refuse": lambda step: self._refuse(int(step.words[0])),
            "slow-apply": self._slow_apply,
            "resume-all": lambda step: self._resume_all(),
            "start-all": lambda step: self._start_all(),
            "heal-all": lambda step: self._heal_all(),
            "slow-round-trips": self._slow_round_trips,
            "settle": lambda step: self._settle(),
        }

    def _await_leader(self) -> None:
        before = self.leader()
        self._run_until(lambda: self.leader() not in (None, before), ELECTION_SECONDS, 0.02)

    def _depose(self, name: str) -> None:
        if (leader := self.leader()) is not None and leader.name == name:
            self._refuse(leader.id)
            self._await_leader()

    def _has_quorum(self) -> bool:
        leader = self.leader()
        followers = {each.node.id for each in self._serving() if leader and each.node.member.leader == leader.id}
        return self.history.roster.is_quorum(followers)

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
            if node.is_up and node.member.availability.failure:  # A single node is read-only until it restarts.
                node.crash()
            if not node.is_up:
                self.start(node)

    def _heal_all(self) -> None:
        for node in self.nodes.values():
            node.heal()
            self.set_latency(node)

    def _end_faults(self) -> None:
        self._traffic.stop()
        self._repair()

    def _repair(self) -> None:
        self.network.heal()
        self._resume_all()
        self._heal_all()

    def _slow_round_trips(self, step: Command) -> None:
        self._repair()
        ids = [next(self._traffic.numbers) for _ in range(int(step.words[0]))]
        check_timely_renewals(self, self.clients[step.options["on"]], ids, step.words[1])
        self._repair()

    def _is_stranded(self) -> bool:
        """Return whether a member missed a removal, and waits for the votes of removed members, as in etcd."""
        ids = {node.id for node in self.nodes.values()}
        views = [set(node.member.membership.conf_state().voters) for node in self.nodes.values() if node.is_up]
        return not self.leader() and any(voters and len(voters & ids) <= len(voters) // 2 for voters in views)

    def _settle(self) -> None:
        """Check liveness: once all faults have ended, writes succeed and leases expire without any restart."""
        self._end_faults()
        model, revision = self.history.model, self.history.model.revision

        def is_settled() -> bool:
            self._start_all()
            client = self.clients[self._choose("leader")]
            client.user = ROOT
            if self.history.rejections.alarms:
                self._traffic.send(client, ["alarm"])
            elif self.history.seen <= revision:
                client.ask(Put(b"settled", b"%d" % self.clock.time))
            return self.history.seen > revision and not model.leases

        if not self._run_until(is_settled, SETTLE_SECONDS, 0.5) and not self._is_stranded():
            problem = f"leases {sorted(model.leases)} did not expire" if model.leases else "no write succeeded"
            self.report(f"{problem} within {SETTLE_SECONDS} s after the last fault")

    # -- final checks -----------------------------------------------------------------------------------------------

    def finish(self) -> None:
        """Check that the members converge, both before and after a power loss of the entire cluster."""
        self._end_faults()
        self._converge()
        self.restart_all()
        self._converge()

    def _converge(self) -> None:
        def is_quiet() -> bool:
            self._start_all()
            # With the smallest batches, the pauses of one compaction alone can add up to more than QUIET_SECONDS.
            for compactor in (node.compactor for node in self.nodes.values() if node.methods):
                compactor.batch_limit += 1
            return not any(map(self._unfinished_work, self.nodes.values()))

        if self._run_until(is_quiet, QUIET_SECONDS, 0.25):
            for node in self.nodes.values():
                node.loop.run_on(node.loop, partial(self._check_node, node))
        elif not self._is_stranded():
            work = {name: text for name, node in self.nodes.items() if (text := self._unfinished_work(node))}
            self.report(f"members had unfinished work {QUIET_SECONDS} s after the last fault: {work}")
        self.check()

    def _unfinished_work(self, node: Node) -> str:
        if not node.methods or node.is_stopping:
            return "shutdown" if node.is_stopping else "startup"
        member, client = node.member, self.clients[node.name]
        if member.applied_index < self.history.last_index or member.applier.busy:
            return f"the entries after {member.applied_index}"
        if member.hub.budget.held_bytes:
            return "the responses that wait for a slow watcher"
        if member.hub.slow_count or not all(watcher.call and watcher.is_watching for watcher in client.watchers):
            return "a watcher that is behind"
        # The renewal of an expired lease waits for the revocation, which a CORRUPT alarm prevents.
        is_corrupt = any(kind == CORRUPT for _, kind in self.history.rejections.alarms)
        endless = ("watch", "keep_alive") if is_corrupt else ("watch",)
        calls = (f"a {call.field} request from time {call.began}" for call in client.calls if call.field not in endless)
        return next(calls, "")

    def _check_node(self, node: Node) -> None:
        self.history.audit(node)
        for watcher in self.clients[node.name].watchers:
            watcher.check_complete()
        result = node.store.hash_kv(0)
        self.history.hashed(node, result.hash_revision, result.compact_revision, result.hash)
