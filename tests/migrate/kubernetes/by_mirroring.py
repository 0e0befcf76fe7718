"""Migrate the control plane's etcd by replication and cutover, with ``pyetcd migrate``."""

from __future__ import annotations

from pathlib import Path

from tests.migrate.haproxy import HAProxy
from tests.migrate.kubernetes.environment import PROGRESS
from tests.migrate.kubernetes.phases import Phases
from tests.migrate.migration_process import Mirror, run_subcommand, upstream_server
from tests.migrate.proxy import Proxy


class Mirrored:
    """An etcd server and its mirror, behind a proxy that can switch between them.

    Without ``haproxy``, the proxy drops all connections when it switches.
    """

    def __init__(self, folder: Path, haproxy: str) -> None:
        self.source = upstream_server(folder / "source", PROGRESS)
        self.source.start()
        there = self.source.endpoint
        self.address = HAProxy(haproxy, folder / "address", there) if haproxy else Proxy(there)
        self.mirror = Mirror([self.source.endpoint], folder / "mirror", "--forward-writes", PROGRESS)
        self.urls = f"http://{self.address.endpoint}"

    def close(self) -> None:
        self.mirror.kill()
        self.source.kill()
        self.address.close()

    def play(self, phases: Phases) -> str:
        """Run the phases, and return the name of the baseline phase."""
        mirror, normal = self.mirror, "etcd restarts"
        phases.go(normal, self._restart_source)
        phases.go("pyetcd replicates", mirror.start)
        assert run_subcommand("verify", mirror.data_dir)["passed"]
        phases.go("proxy switches to pyetcd", lambda: self.address.lead(mirror.endpoint))
        phases.go("cutover", lambda: self._switch("cutover", "--fence", "none"))
        phases.go("rollback", lambda: self._switch("rollback"))
        phases.go("proxy switches back to etcd", lambda: self.address.lead(self.source.endpoint))
        return normal

    def _restart_source(self) -> None:
        """Restart the source gracefully."""
        self.source.stop()
        self.source.start()

    def _switch(self, name: str, *flags: str) -> None:
        """Run ``cutover`` or ``rollback``, and print its result."""
        result = run_subcommand(name, self.mirror.data_dir, *flags)
        print(f"{name}: pause {result['pause_ms']} ms, hashes equal: {result['hash']['equal']}", flush=True)
