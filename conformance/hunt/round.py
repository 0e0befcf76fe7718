"""One round: traffic under faults, then a judgement."""

from __future__ import annotations

import time
from contextlib import suppress
from dataclasses import replace
from itertools import cycle
from random import Random

import grpc
from pyetcd.launch.program import NotReady

from ..stress.command import Run, store_verdicts, watch_verdicts
from ..stress.history import Operation
from ..stress.traffic import Load
from .agreement import check_hashes, check_revisions
from .crowd import Crowd
from .faults.table import FAULTS
from .faults.victim import Victim
from .guarantees import STARTS, Broken, Violated
from .outages import Blow
from .plan import Plan
from .site.cluster import Cluster
from .site.node import Node

ROUND_SECONDS = 6.0  # no fault begins later, once each has had its turns
PADDING, PAUSE, PATIENCE = 300, 0.002, 3.0
WHEN_ALL_ARE_WELL = 0.7  # the share of faults that wait until the harm of the last is over


class Round:
    """A round and what came of it.

    blows   the faults that happened, in order
    sound   the cluster is fit for another round: at most watches were wrong
    """

    def __init__(self, plan: Plan, cluster: Cluster, number: int) -> None:
        self.plan, self._cluster, self._random = plan, cluster, Random(f"{plan.seed}/{number}")
        seed, prefix = self._random.randrange(1 << 30), b"hunt/%06d/" % number
        self._load = Load(plan.clients, plan.keys, seed, PAUSE, prefix, PATIENCE, PADDING, plan.kubernetes)
        self.blows: list[Blow] = []
        self.history: list[Operation] = []
        self.broken: list[Broken] = []
        self.sound = False

    @property
    def faults(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(blow.fault for blow in self.blows)) or self.plan.faults

    def describe(self) -> str:
        load = " under full load" if self.plan.load == "always" else ""
        broken = "".join(f"; breaks {each.guarantee}" for each in self.broken)
        return f"{len(self.history):5} calls, {len(self.blows):2} faults{load}: {', '.join(self.faults)}{broken}"

    def play(self) -> None:
        try:
            self._play()
        except Violated as violated:
            self.broken = [violated.broken]
        except NotReady as error:
            self.broken = [Broken(STARTS, error.sentence)]

    def _play(self) -> None:
        crowd = Crowd(self._cluster, self._load)
        try:
            crowd.begin(self._random.choice(self._cluster.nodes) if self.plan.load == "always" else None)
            self._hurt(crowd)
            self._judge_watches(crowd, self._judge_store(crowd))
        finally:
            crowd.close()
            self.history = crowd.history

    def _hurt(self, crowd: Crowd) -> None:
        end, faults = time.monotonic() + ROUND_SECONDS, cycle(self.plan.faults)
        while time.monotonic() < end or len(self.blows) < self.plan.least_blows:
            crowd.renew_load()
            node, blow = self._aim(next(faults))
            self.blows.append(blow)
            with suppress(grpc.RpcError):  # the call of a fault was lost; the harm so far is judged all the same
                FAULTS[blow.fault].hurt(Victim(node, self._cluster, crowd, self._random))
            blow.ended = time.monotonic()

    def _aim(self, fault: str) -> tuple[Node, Blow]:
        """Wait for the moment of the next fault and choose its member: more often the leader than another."""
        if alone := self._random.random() < WHEN_ALL_ARE_WELL:
            self._cluster.settle()
        time.sleep(self._random.uniform(0.2, 1.0))
        self._cluster.look_after()
        leader = self._cluster.leader()
        node = self._random.choice([leader, *self._cluster.nodes])
        return node, Blow(fault, node is leader, alone, time.monotonic())

    def _judge_store(self, crowd: Crowd) -> Run:
        """Raise Violated when the store itself is wrong; what watchers saw of it then is no further find."""
        crowd.stop_calling()
        self._cluster.settle()
        if self.plan.members > 1:
            check_hashes(self._cluster, check_revisions(self._cluster))
        run = crowd.calls()
        for guarantee, sentences in store_verdicts(run).items():
            raise Violated(guarantee, sentences[0])
        return run

    def _judge_watches(self, crowd: Crowd, run: Run) -> None:
        verdicts = watch_verdicts(replace(run, watched=crowd.watches()))
        self.broken = [Broken(guarantee, sentences[0]) for guarantee, sentences in verdicts.items()]
        with suppress(grpc.RpcError):  # or a long hunt would run into the quota
            self._cluster.nodes[0].compact(run.last, physical=True)
        self._cluster.look_after()
        self.sound = True
