"""A Kubernetes control plane and its clients, whose etcd is migrated by the caller."""

from __future__ import annotations

import time
from pathlib import Path

from pyetcd.compat.kubernetes.api_client import Api
from pyetcd.compat.kubernetes.control_plane import ControlPlane
from pyetcd.compat.kubernetes.processes import wait_until
from pyetcd.compat.kubernetes.scenario_context import run_concurrently
from pyetcd.compat.kubernetes.write_checks import WIDGET_CRD, WIDGET_PATH, config_map, config_maps_path, widget

from tests.migrate.kubernetes.apiserver import counters
from tests.migrate.kubernetes.informers import Informer
from tests.migrate.kubernetes.writers import Writer, events, heartbeats, objects

PROGRESS = "--watch-progress-notify-interval=5s"
"""kubeadm's setting. It lets idle watches resume from a revision that has not been compacted."""
CONFIG_MAPS, WIDGETS, NODES = 3000, 1000, 50
NAMESPACES = ("one", "moving")
MOVING = config_maps_path("moving")
EVENTS = "/api/v1/namespaces/moving/events"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/moving/leases"


class Environment:
    """The control plane and its clients. ``stores`` has the etcd URLs, and ``scale`` multiplies the object counts."""

    def __init__(self, programs: Path, stores: str, folder: Path, scale: float) -> None:
        self.scale = scale
        self.plane = ControlPlane(programs, stores, folder / "plane")
        self.writers: list[Writer] = []
        self.informers: list[Informer] = []

    @property
    def api(self) -> Api:
        return self.plane.api

    def populate(self) -> None:
        """Create objects before the migration. Most of them are never modified again."""
        for name in NAMESPACES:
            self.api.create("/api/v1/namespaces", {"metadata": {"name": name}})
        self.api.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", WIDGET_CRD)
        wait_until(lambda: self.api.call("GET", WIDGET_PATH)[0] == 200, "the CRD served", 60)
        path = config_maps_path("one")
        run_concurrently(
            lambda n: self.api.create(path, config_map(f"old-{n:05}", text="x" * 400)), range(self._sized(CONFIG_MAPS))
        )
        run_concurrently(lambda n: self.api.create(WIDGET_PATH, widget(f"old-{n:05}", n)), range(self._sized(WIDGETS)))
        run_concurrently(lambda name: self.api.create(LEASES, {"metadata": {"name": name}, "spec": {}}), nodes())

    def _sized(self, count: int) -> int:
        return max(10, int(count * self.scale))

    def begin(self) -> None:
        """Start the controllers, informers and writers, and wait until the initial lists are done."""
        self.plane.manager.start()
        wait_until(self._nobody_lists, "the controllers have listed everything", 180)
        self.informers = [
            Informer(self.api, MOVING),
            Informer(self.api, MOVING, as_watch=True),
            Informer(self.api, "/api/v1/configmaps", as_watch=True),
            Informer(self.api, WIDGET_PATH),
            Informer(self.api, LEASES),
            Informer(self.api, "/api/v1/secrets"),  # an idle watch
        ]
        for informer in self.informers:
            informer.start()
        wait_until(lambda: all(each.ready.is_set() for each in self.informers), "informers listed", 120)
        self.writers = [
            *(Writer(self.api, MOVING, objects(MOVING, f"map-{n}", config_map), 0.05) for n in range(3)),
            Writer(self.api, WIDGET_PATH, objects(WIDGET_PATH, "widget", lambda name: widget(name, 1)), 0.05),
            Writer(self.api, LEASES, heartbeats(LEASES, nodes()), 0.05),
            Writer(self.api, EVENTS, events(EVENTS, "event"), 0.2),
        ]
        for writer in self.writers:
            writer.start()

    def _nobody_lists(self) -> bool:
        before = counters(self.api).lists
        time.sleep(5)
        return counters(self.api).lists == before


def nodes() -> list[str]:
    return [f"node-{n}" for n in range(NODES)]
