"""Run one round: inject faults while the workload runs, then check the guarantees."""

from __future__ import annotations

import time
from contextlib import suppress
from dataclasses import replace
from itertools import cycle
from random import Random

import grpc
from pyetcd.launch.program import NotReady

from ..stress.history import Operation
from ..stress.recorded_run import Run, check_stream_revisions
from ..stress.violations import ERROR_FREE, exercised_guarantees, response_violations, store_violations
from ..stress.workload import WorkloadConfig
from ..terminal import pluralize
from .consistency import check_hashes, check_revisions
from .faults.registry import FAULTS, NONE
from .faults.target_member import FaultTarget
from .guarantees import CONSISTENT, DURABLE, STARTS, BrokenGuarantee, Violated
from .leases.checker import exercised_lease_guarantees, violations
from .plan import Plan
from .sandbox.cluster import Cluster
from .sandbox.node import Node
from .workload import Workload
from .write_downtime import InjectedFault

ROUND_SECONDS = 6.0  # no fault begins later, once each fault has been injected often enough
PADDING, PAUSE, REQUEST_TIMEOUT = 300, 0.002, 3.0
AFTER_RECOVERY = 0.7  # the fraction of faults that wait until the cluster has recovered from the previous fault


class Round:
    """One test round, which injects faults during a workload and then checks etcd's guarantees.

    Attributes:
        injections: The injected faults, in order.
        requests: The number of recorded key-value, lease and lock requests.
        checked: The guarantees that the round has exercised and checked.
        cluster_reusable: Whether the next round can reuse the cluster. A violated guarantee prevents reuse, unless the
            guarantee concerns only watches.
    """

    def __init__(self, plan: Plan, cluster: Cluster, number: int) -> None:
        self.plan, self._cluster, self._random = plan, cluster, Random(f"{plan.seed}/{number}")
        seed, prefix = self._random.randrange(1 << 30), b"hunt/%06d/" % number
        self._load = WorkloadConfig(
            plan.clients, plan.keys, seed, PAUSE, prefix, REQUEST_TIMEOUT, PADDING, plan.kubernetes
        )
        self.injections: list[InjectedFault] = []
        self.history: list[Operation] = []
        self.requests = 0
        self.checked = {STARTS}
        self._errors: list[str] = []  # of the requests that no fault can have affected
        self.broken: list[BrokenGuarantee] = []
        self.cluster_reusable = False

    @property
    def faults(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(injection.fault for injection in self.injections)) or self.plan.faults

    def describe(self) -> str:
        load = " with background load" if self.plan.load == "always" else ""
        broken = f"; violates {', '.join(each.guarantee for each in self.broken)}" if self.broken else ""
        faults = pluralize(sum(each.fault != NONE for each in self.injections), "fault")
        return f"{self.requests:5} requests, {faults}{load}: {', '.join(self.faults)}{broken}"

    def run(self) -> None:
        try:
            self._run()
        except Violated as violated:
            self.broken = [violated.broken]
        except NotReady as error:
            self.broken = [BrokenGuarantee(STARTS, error.sentence)]
        self.broken += [BrokenGuarantee(ERROR_FREE, text) for text in self._errors[:1]]

    def _run(self) -> None:
        workload = Workload(self._cluster, self._load)
        try:
            workload.begin(self._random.choice(self._cluster.nodes) if self.plan.load == "always" else None)
            if self.plan.leases:
                workload.leases.start()
            self._inject_faults(workload)
            run = self._check_store(workload)
            lease_violations = self._check_leases(workload) if self.plan.leases else []
            self.broken = [*self._check_watches(workload, run), *lease_violations]
            with suppress(grpc.RpcError):  # without compaction, a long hunt would exceed the quota
                self._cluster.nodes[0].compact(run.last, physical=True)
            self._cluster.check_running()
            self.cluster_reusable = not lease_violations
        finally:
            workload.close()
            self.history = workload.history
            self.requests = len(self.history) + len(workload.leases.calls)

    def _inject_faults(self, workload: Workload) -> None:
        end, faults = time.monotonic() + ROUND_SECONDS, cycle(self.plan.faults)
        while time.monotonic() < end or len(self.injections) < self.plan.min_injections:
            workload.ensure_background_load()
            node, injection = self._choose_target(next(faults))
            if all(each.fault == NONE for each in self.injections):
                self._errors = workload.unexpected_errors()
            self.injections.append(injection)
            with suppress(grpc.RpcError):  # a request of the fault failed; its effects so far are still checked
                FAULTS[injection.fault].inject(FaultTarget(node, self._cluster, workload, self._random))
            injection.ended = time.monotonic()

    def _choose_target(self, fault: str) -> tuple[Node, InjectedFault]:
        """Wait until the next fault is due, and choose the member that receives the fault.

        Return the member and a record that describes this injection. The leader is twice as likely to be chosen as each
        follower.
        """
        if was_healthy := self._random.random() < AFTER_RECOVERY:
            self._cluster.wait_for_all()
        time.sleep(self._random.uniform(0.2, 1.0))
        self._cluster.check_running()
        leader = self._cluster.leader()
        node = self._random.choice([leader, *self._cluster.nodes])
        return node, InjectedFault(fault, node is leader, was_healthy, time.monotonic())

    def _check_store(self, workload: Workload) -> Run:
        """Stop the clients, check the key-value guarantees, and return the recorded operations and revision history.

        Raises Violated if a guarantee does not hold.
        """
        workload.stop_clients()
        self._cluster.wait_for_all()
        if self.plan.members > 1:
            check_hashes(self._cluster, check_revisions(self._cluster))
            self.checked.add(CONSISTENT)
        run = workload.collect_run()
        # Raise, so that the round skips the watch and lease checks. Those checks would report misleading violations if
        # the store itself is incorrect.
        for guarantee, messages in store_violations(run).items():
            raise Violated(guarantee, messages[0])
        if any(FAULTS[fault].crashes for fault in self.faults):
            self.checked.add(DURABLE)
        return run

    def _check_leases(self, workload: Workload) -> list[BrokenGuarantee]:
        history = workload.leases.finish()
        self.checked |= exercised_lease_guarantees(history)
        return violations(replace(history, pauses=[]) if self.plan.strict_leases else history)

    def _check_watches(self, workload: Workload, run: Run) -> list[BrokenGuarantee]:
        run = replace(run, watches=workload.collect_watches())
        self.checked |= exercised_guarantees(run)
        check_stream_revisions(run, run.last, lambda: self._cluster.wait_for(self._cluster.nodes[0]))
        verdicts = response_violations(run)
        return [BrokenGuarantee(guarantee, messages[0]) for guarantee, messages in verdicts.items()]
