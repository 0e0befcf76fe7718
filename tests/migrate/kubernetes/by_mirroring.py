"""The store is copied and followed, and its clients are led from one to the other: `pyetcd migrate`."""

from __future__ import annotations

from pathlib import Path

from tests.migrate.haproxy import HAProxy
from tests.migrate.kubernetes.environment import PROGRESS
from tests.migrate.kubernetes.phases import Phases
from tests.migrate.migration_process import Mirror, official, verb
from tests.migrate.proxy import Proxy


class Mirrored:
    """Official etcd and a mirror of it, behind an address that can be led elsewhere.

    Without ``haproxy`` connections are simply cut when it moves.
    """

    def __init__(self, folder: Path, haproxy: str) -> None:
        self.source = official(folder / "source", PROGRESS)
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
        """Name of the phase that the others are compared with."""
        mirror, normal = self.mirror, "official etcd restarts"
        phases.go(normal, self._restart_source)
        phases.go("pyetcd follows", mirror.start)
        assert verb("verify", mirror.data_dir)["passed"]
        phases.go("the address leads to pyetcd", lambda: self.address.lead(mirror.endpoint))
        phases.go("cutover", lambda: self._switch("cutover", "--fence", "none"))
        phases.go("rollback", lambda: self._switch("rollback"))
        phases.go("the address leads back", lambda: self.address.lead(self.source.endpoint))
        return normal

    def _restart_source(self) -> None:
        """Politely, as an operator does."""
        self.source.stop()
        self.source.start()

    def _switch(self, name: str, *flags: str) -> None:
        """``cutover`` or ``rollback``."""
        said = verb(name, self.mirror.data_dir, *flags)
        print(f"{name}: pause {said['pause_ms']} ms, hashes equal: {said['hash']['equal']}", flush=True)
