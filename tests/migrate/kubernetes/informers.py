"""Clients of the API server that hold a watch open, as every controller does."""

from __future__ import annotations

import threading
from typing import Any, NamedTuple

from pyetcd.compat.kubernetes.api_client import Api, Json

INITIAL_END = "k8s.io/initial-events-end"
WATCH_SECONDS = 3600  # longer than the run, so that only the API server can close a watch
WATCH_LIST = {"sendInitialEvents": "true", "resourceVersionMatch": "NotOlderThan"}


class Seen(NamedTuple):
    """One event, with the object's resourceVersion."""

    version: int
    kind: str
    name: str


class Informer(threading.Thread):
    """Lists once and then watches, resuming from the last resourceVersion as client-go does.

    Without disruptions, ``lists`` stays 1 and ``ended`` stays 0. ``backwards`` records the resourceVersions that did
    not increase.
    """

    def __init__(self, api: Api, path: str, *, as_watch: bool = False) -> None:
        """If ``as_watch`` is true, the list arrives as the initial events of the watch (WatchList)."""
        super().__init__(name=f"informer {path}", daemon=True)
        self.path = path
        self.events: list[Seen] = []
        self.lists = self.ended = self.bookmarks = 0
        self.backwards: list[tuple[int, int]] = []
        self.problems: list[str] = []
        self.ready = threading.Event()
        self._api, self._as_watch = api, as_watch
        self._from = 0
        self._stopped = False

    def run(self) -> None:
        while not self._stopped:
            if not self._from:
                self.lists += 1
                if not self._as_watch:
                    self._from = int(self._api.get(self.path)["metadata"]["resourceVersion"])
                    self.ready.set()
            self._watch()
            self.ended += 1

    def _watch(self) -> None:
        query = {"resourceVersion": str(self._from)} if self._from else WATCH_LIST
        for event in self._api.watch(self.path, WATCH_SECONDS, **query):
            if self._stopped:
                return
            if event.get("type") in (None, "ERROR"):
                self._refused(event.get("object", event))
                return
            self._take(event["type"], event["object"]["metadata"])

    def _refused(self, status: Json) -> None:
        """Record a watch error. After 410 Gone, the informer must relist."""
        self.problems.append(f"{status.get('code')} {status.get('message')}")
        if status.get("code") == 410:
            self._from = 0

    def _take(self, kind: str, metadata: dict[str, Any]) -> None:
        version = int(metadata["resourceVersion"])
        if not self.ready.is_set():  # the initial events are sorted by name
            if kind == "BOOKMARK" and metadata.get("annotations", {}).get(INITIAL_END):
                self._from = version
                self.ready.set()
            return
        if version < self._from or (kind != "BOOKMARK" and version == self._from):
            self.backwards.append((self._from, version))
        self._from = version
        if kind == "BOOKMARK":
            self.bookmarks += 1
        else:
            self.events.append(Seen(version, kind, metadata["name"]))

    def sees(self, path: str) -> bool:
        """Return whether this informer watches the objects at ``path``."""
        return path == self.path or (self.path == "/api/v1/configmaps" and path.endswith("/configmaps"))

    def has(self, version: int) -> bool:
        """Return whether this informer has received all events up to a resourceVersion."""
        return self._from >= version

    def finish(self) -> None:
        """Ask the thread to stop without waiting for it. The thread blocks until the next event."""
        self._stopped = True
