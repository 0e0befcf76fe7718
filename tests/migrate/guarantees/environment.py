"""The servers, the migration process and the application of one run."""

from __future__ import annotations

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path
from random import Random
from typing import TypeVar

from tests.migrate.guarantees import history as h
from tests.migrate.guarantees.application import CONSTANT_KEYS, Application
from tests.migrate.guarantees.clusters import LARGE_REQUESTS, PASSWORD, Cluster, InProcessCluster, UpstreamCluster
from tests.migrate.guarantees.migration import Migration
from tests.migrate.guarantees.plan import Plan
from tests.migrate.guarantees.session import Session, eventually
from tests.migrate.small_disk import SmallDisk

T = TypeVar("T")
PASSWORD_FILES = {"old": "migrate/old-cluster-root-password", "new": "migrate/target/old-cluster-root-password"}
DISK_MEGABYTES = 400  # two 61 MB WAL segments during a new copy, plus the databases


class Environment:
    """The source is the "old" side. The mirror or the target is the "new" side. ``cleanup`` stops everything."""

    def __init__(self, plan: Plan, folder: Path, cleanup: ExitStack) -> None:
        self.plan, self.folder, self.cleanup = plan, folder, cleanup
        self.random = Random(plan.seed)
        self.reached: set[str] = set()
        self.primary, self.standby = "old", "new"
        self.unowned: dict[str, Callable[[], object]] = {}

        kind = UpstreamCluster if plan.upstream else InProcessCluster
        flags = {"old": []} if plan.method == "mirror" else {"old": [LARGE_REQUESTS], "new": []}
        self.clusters = {side: cleanup.enter_context(closing(kind(folder / side, *flags[side]))) for side in flags}
        self.source, self.target = self.clusters["old"], self.clusters.get("new")
        if "fill_disk" in plan.steps:
            self.disk = cleanup.enter_context(closing(SmallDisk(folder / "disk", DISK_MEGABYTES, or_folder=True)))
        target_urls = self.target.urls if self.target else ""
        self.migration = Migration(plan, folder, folder / "disk" / "data", self.source.urls, target_urls)
        cleanup.callback(self.migration.kill)

        login = ("app", PASSWORD) if plan.authentication else ()
        servers = {"old": self.source, "new": self.target or self.migration}
        self.sessions = {side: cleanup.enter_context(Session(each.endpoint, *login)) for side, each in servers.items()}
        self.app = Application(self.sessions["old"], plan.seed)

    def start_source(self) -> None:
        self.source.start()
        if self.plan.authentication:
            self.source.enable_authentication()
        self.app.put(CONSTANT_KEYS)

    def cluster(self, side: str) -> Cluster:
        """Return the cluster of a side, with a ``root`` connection that passes the fence."""
        cluster = self.clusters[side]
        password = self.migration.data_dir / PASSWORD_FILES[side]
        if not self.plan.authentication and password.exists():
            cluster.root.password = password.read_text().strip()
        return cluster

    def under_load(self, action: Callable[[], T]) -> T:
        """Run an action while the application writes."""
        with ThreadPoolExecutor(1) as pool:
            result = pool.submit(action)
            self.app.write_while(lambda: not result.done())
        return result.result()

    def write_for(self, seconds: float) -> None:
        self.under_load(lambda: time.sleep(seconds))

    def disconnect(self) -> None:
        """Cut the migration off from some or all members for up to two seconds."""
        proxies = [proxy for cluster in self.clusters.values() for proxy in cluster.proxies]
        for proxy in self.random.sample(proxies, self.random.randint(1, len(proxies))):
            proxy.cut()
        time.sleep(self.random.uniform(0.1, 2.0))
        for proxy in proxies:
            proxy.mend()

    def catch_up(self) -> None:
        self.migration.await_revision(self.app.read().revision)

    def record_unowned(self, name: str, capture: Callable[[], object]) -> None:
        self.app.history.append(eventually(name, lambda: h.Unowned(name, capture())))

    def protect(self, name: str, capture: Callable[[], object]) -> None:
        """Record something that the migration does not own, now and again at the end of the run."""
        self.unowned[name] = capture
        self.record_unowned(name, capture)
