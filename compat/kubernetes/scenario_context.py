"""The context that each Kubernetes test step receives. Steps use it to reach the servers and to print results."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import TypeVar

from .api_client import Api
from .control_plane import ControlPlane
from .etcd_backend import EtcdBackend

WORKERS = 8

T = TypeVar("T")
R = TypeVar("R")


@dataclass
class ScenarioRun:
    """The context of one run of the Kubernetes test scenario: an etcd server and a control plane that uses it.

    The scenario runs once for each etcd implementation. A check calls ``report()`` to print a result that must be the
    same in all runs. A check calls ``measure()`` to report a number that may differ between runs.
    """

    store: EtcdBackend
    plane: ControlPlane
    scale: float = 1.0
    measurements: dict[str, float] = field(default_factory=dict)

    @property
    def api(self) -> Api:
        return self.plane.api

    def report(self, feature: str, text: object) -> None:
        print(f"{feature}: {' '.join(str(text).split())}", flush=True)

    def measure(self, name: str, value: float) -> None:
        self.measurements[name] = value
        print(f"!measure {name} {value:.4g}", flush=True)

    def scaled(self, count: int) -> int:
        """Return ``count`` multiplied by ``--scale``, but at least 10. A scale below 1 shortens the test."""
        return max(10, int(count * self.scale))

    @contextmanager
    def timed(self, name: str, count: int) -> Iterator[None]:
        """Measure the throughput of ``count`` operations in the ``with`` block, and the etcd CPU time per operation.

        The measurements are reported under ``name``.
        """
        started_at, cpu = time.monotonic(), self.store.cpu_seconds()
        yield
        self.measure(f"{name}/s", count / (time.monotonic() - started_at))
        self.measure(f"store CPU ms per {name}", (self.store.cpu_seconds() - cpu) * 1000 / count)


def run_concurrently(work: Callable[[T], R], items: Iterable[T], workers: int = WORKERS) -> list[R]:
    """Run ``work`` for every item on ``workers`` threads. Return the results in order, or raise the first exception."""
    with ThreadPoolExecutor(workers) as pool:
        return list(pool.map(work, items))
