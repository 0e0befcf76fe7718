"""Play rounds at a site, on one cluster for as long as it is sound."""

from __future__ import annotations

import tempfile
from dataclasses import replace
from pathlib import Path

import grpc
from pyetcd.launch.program import NotReady

from ..probe import CannotJudge, is_missing, serves_only_kubernetes
from ..target import uninterrupted
from .faults.table import FAULTS, NONE
from .plan import Plan
from .round import Round
from .site.cluster import Cluster
from .site.node import Node
from .site.places import Need, Site


class Stage:
    def __init__(self, site: Site) -> None:
        self._site, self._rounds = site, 0
        self._cluster: Cluster | None = None
        self._sound = False

    def fit(self, plan: Plan) -> tuple[Plan, dict[str, str]]:
        """Return the plan as far as machine and servers allow it, and the reason for each fault that is left out."""
        lacks = {**self._site.lacks, **_lacks(plan, self._ready(plan).nodes)}
        wanted = plan.faults or [name for name in FAULTS if name != NONE]
        left_out = {name: lacks[need] for name in wanted for need in reversed(FAULTS[name].needs) if need in lacks}
        if not (faults := tuple(name for name in wanted if name not in left_out)):
            raise CannotJudge(f"{wanted[0]} is not possible, because {left_out[wanted[0]]}")
        return replace(plan, faults=faults, kubernetes=Need.ALL_CALLS in lacks), left_out

    def play(self, plan: Plan) -> Round:
        self._rounds += 1
        played = Round(plan, self._ready(plan), self._rounds)
        played.play()
        self._sound = played.sound
        return played

    def _ready(self, plan: Plan) -> Cluster:
        """Return the last cluster, or a new one.  Raises CannotJudge when servers do not start on empty folders."""
        if self._cluster is None or not self._sound:
            self.close()
            self._cluster, self._sound = Cluster(plan.commands, self._site.places), True
            try:
                self._cluster.start()
            except NotReady as error:
                raise CannotJudge(error.sentence) from None
        return self._cluster

    def save(self, folder: str, name: str) -> Path:
        """End the cluster, and return a new folder in ``folder`` with its logs and data."""
        assert self._cluster is not None
        saved = Path(tempfile.mkdtemp(prefix=f"{name}-", dir=folder))
        self._cluster.save(saved)
        self.close()
        return saved

    def close(self) -> None:
        """End the cluster; a further round gets a new one."""
        with uninterrupted():
            if self._cluster is not None:
                self._cluster.close()
            self._cluster = None


def _lacks(plan: Plan, nodes: list[Node]) -> dict[Need, str]:
    kubernetes = plan.kubernetes or any(serves_only_kubernetes(node.channel) for node in nodes)
    questions = {
        Need.MEMBERS: (len(nodes) == 1, "there is one member (see --members)"),
        Need.ETCD_FLAGS: (any(node.own_flags for node in nodes), "the server has flags of its own"),
        Need.DEFRAGMENT: (any(map(_cannot_defragment, nodes)), "the server has no Defragment"),
        Need.ALL_CALLS: (kubernetes, "only Kubernetes' calls are made"),
    }
    return {need: reason for need, (lacking, reason) in questions.items() if lacking}


def _cannot_defragment(node: Node) -> bool:
    try:
        node.defragment()
    except grpc.RpcError as error:
        return is_missing(error)
    return False
