"""API server clients that write continuously and record the acknowledged writes."""

from __future__ import annotations

import itertools
import threading
import time
from collections.abc import Callable, Iterator
from typing import NamedTuple

from pyetcd.compat.kubernetes.api_client import MERGE_PATCH, Api, Json
from pyetcd.compat.kubernetes.write_checks import revision

from tests.migrate.kubernetes.informers import Seen

KEPT = 20  # number of objects that each writer keeps
JSON = "application/json"


class Step(NamedTuple):
    """One write request, with the watch event that it causes."""

    event: str
    name: str
    method: str
    path: str
    body: Json | None
    kind: str = JSON


class Failure(NamedTuple):
    """A write that was not acknowledged but may have been applied."""

    at: float
    name: str
    text: str


def objects(path: str, prefix: str, make: Callable[[str], Json]) -> Iterator[Step]:
    """Repeatedly create an object with ``make(name)``, update it twice, and delete the oldest object."""
    for number in itertools.count():
        name = f"{prefix}-{number:06}"
        yield Step("ADDED", name, "POST", path, make(name))
        for count in ("1", "2"):
            change = {"metadata": {"annotations": {"changed": count}}}
            yield Step("MODIFIED", name, "PATCH", f"{path}/{name}", change, MERGE_PATCH)
        if number >= KEPT:
            old = f"{prefix}-{number - KEPT:06}"
            yield Step("DELETED", old, "DELETE", f"{path}/{old}", None)


def heartbeats(path: str, names: list[str]) -> Iterator[Step]:
    """Renew Lease objects one after the other, as the kubelets of a few nodes do."""
    for name in itertools.cycle(names):
        now = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime()) + f".{time.time_ns() % 10**9 // 1000:06}Z"
        yield Step("MODIFIED", name, "PATCH", f"{path}/{name}", {"spec": {"renewTime": now}}, MERGE_PATCH)


def events(path: str, prefix: str) -> Iterator[Step]:
    """Create Event objects, which are attached to leases and expire."""
    for number in itertools.count():
        name = f"{prefix}-{number:06}"
        about = {"kind": "ConfigMap", "namespace": path.split("/")[-2], "name": name}
        yield Step("ADDED", name, "POST", path, {"metadata": {"name": name}, "involvedObject": about})


class Writer(threading.Thread):
    """Executes write steps sequentially.

    ``written`` lists the acknowledged writes in order. A deletion has the resourceVersion 0, because its response has
    none.
    """

    def __init__(self, api: Api, path: str, steps: Iterator[Step], pause: float) -> None:
        """``path`` is the collection that informers watch. ``pause`` is the interval between writes, in seconds."""
        super().__init__(name=f"writer {path}", daemon=True)
        self.path = path
        self.written: list[Seen] = []
        self.failures: list[Failure] = []
        self._acknowledged: list[float] = []
        self._api, self._steps, self._pause = api, steps, pause
        self._stop_now = threading.Event()

    def run(self) -> None:
        self._acknowledged.append(time.monotonic())
        while not self._stop_now.wait(self._pause):
            self._take(next(self._steps))

    def _take(self, step: Step) -> None:
        status, answer = self._api.call(step.method, step.path, step.body, step.kind)
        if 200 <= status < 300:
            version = 0 if step.event == "DELETED" else revision(answer)
            self.written.append(Seen(version, step.event, step.name))
            self._acknowledged.append(time.monotonic())
        elif not (status in (404, 409) and step.name in self.unsure):
            text = f"{step.method} {status or 'no response'} {answer.get('message', '')}"
            self.failures.append(Failure(time.monotonic(), step.name, text))

    def finish(self) -> None:
        self._stop_now.set()
        self.join()

    @property
    def unsure(self) -> set[str]:
        """The names of the objects that had a write with an unknown outcome."""
        return {failure.name for failure in self.failures}

    def wrote_after(self, moment: float) -> bool:
        """Return whether a write was acknowledged after this monotonic time."""
        return self._acknowledged[-1] > moment

    def longest_wait(self, since: float) -> float:
        """Return the longest gap in seconds between two acknowledged writes, for gaps that end after ``since``."""
        pairs = zip(self._acknowledged, self._acknowledged[1:], strict=False)
        return max((after - before for before, after in pairs if after >= since), default=0.0)
