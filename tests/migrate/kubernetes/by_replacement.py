"""The members of the store are exchanged one by one, and its clients stay where they are: `pyetcd migrate replace`."""

from __future__ import annotations

from pathlib import Path

from tests.clusters.cluster import Cluster
from tests.migrate.kubernetes.environment import PROGRESS
from tests.migrate.kubernetes.phases import Phases
from tests.migrate.replace.harness import Replacing
from tests.servers import OFFICIAL


class Replaced:
    """Three official members; the API server knows their addresses, as kubeadm's does that of each control plane."""

    def __init__(self, folder: Path) -> None:
        self._cluster = Cluster("ooo", folder, [PROGRESS])
        self._cluster.__enter__()
        self._replacing = Replacing(self._cluster, folder, PROGRESS)
        self.urls = ",".join(f"http://{each}" for each in self._replacing.old)

    def close(self) -> None:
        self._replacing.__exit__()
        self._cluster.__exit__()

    def play(self, phases: Phases) -> str:
        """Name of the phase that the others are compared with."""
        cluster, replacing, normal = self._cluster, self._replacing, "official members move their leadership"
        phases.go(normal, lambda: cluster.move_leader("b" if cluster.leader() == "a" else "a"))
        phases.go("ours take the place of all three", lambda: replacing.run("start", *replacing.flags))
        phases.go("official ones come back", lambda: replacing.run("rollback", f"--program={OFFICIAL[0]}", PROGRESS))
        return normal
