"""Migrate the control plane's etcd by rolling replacement, with ``pyetcd migrate replace``."""

from __future__ import annotations

from pathlib import Path

from tests.clusters.cluster import Cluster
from tests.migrate.kubernetes.environment import PROGRESS
from tests.migrate.kubernetes.phases import Phases
from tests.migrate.methods.replace.harness import ReplaceCommand
from tests.servers import UPSTREAM_ETCD


class Replaced:
    """Three etcd members. The API server has the addresses of all three."""

    def __init__(self, folder: Path) -> None:
        self._cluster = Cluster("ooo", folder, [PROGRESS])
        self._cluster.__enter__()
        self._replacing = ReplaceCommand(self._cluster, folder, PROGRESS)
        self.urls = ",".join(f"http://{each}" for each in self._replacing.old)

    def close(self) -> None:
        self._replacing.__exit__()
        self._cluster.__exit__()

    def play(self, phases: Phases) -> str:
        """Run the phases, and return the name of the baseline phase."""
        cluster, replacing, normal = self._cluster, self._replacing, "etcd transfers leadership"
        phases.go(normal, lambda: cluster.move_leader("b" if cluster.leader() == "a" else "a"))
        phases.go("pyetcd replaces all three members", lambda: replacing.run("start", *replacing.flags))
        phases.go("rollback to etcd", lambda: replacing.run("rollback", f"--program={UPSTREAM_ETCD[0]}", PROGRESS))
        return normal
