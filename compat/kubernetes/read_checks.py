"""Tests list and watch requests against the Kubernetes API server.

The tests cover full and paginated lists, lists at a revision, streaming lists, and fifty watches with bookmarks.
"""

from __future__ import annotations

import statistics
import threading
import time
from collections.abc import Callable

from .api_client import MERGE_PATCH, Api, Json
from .processes import wait_until
from .scenario_context import ScenarioRun, run_concurrently
from .write_checks import NAMESPACES, WIDGET_PATH, config_map, config_maps_path, revision

LISTS, PAGE = 7, 500
WATCHES, CHANGES, WATCH_SECONDS = 50, 200, 45
INITIAL_END = "k8s.io/initial-events-end"


def names(listed: Json) -> list[str]:
    return [f"{item['metadata']['namespace']}/{item['metadata']['name']}" for item in listed["items"]]


def list_paginated(api: Api, path: str, **query: str) -> tuple[list[str], int, set[str]]:
    """List objects in pages, and return their names, the number of pages, and the resourceVersions of the pages."""
    found: list[str] = []
    versions: set[str] = set()
    pages = 0
    while True:
        part = api.get(path, limit=str(PAGE), **query)
        found += names(part)
        versions.add(part["metadata"]["resourceVersion"])
        pages += 1
        if not (token := part["metadata"].get("continue")):
            return found, pages, versions
        query["continue"] = token


def check_lists(run: ScenarioRun) -> None:
    """List ConfigMaps with consistent, cached and paginated requests, and check that the results are the same.

    Also measure the median time to receive each entire list, including a list of custom objects.
    """
    path = "/api/v1/configmaps"
    expected = names(run.api.get(path))
    ways: dict[str, Callable[[], list[str]]] = {
        "consistent LIST": lambda: names(run.api.get(path)),
        "cached LIST": lambda: names(run.api.get(path, resourceVersion="0")),
        "paged LIST": lambda: list_paginated(run.api, path)[0],
        "custom object LIST": lambda: names(run.api.get(WIDGET_PATH)),
    }
    for name, fetch in ways.items():
        found, seconds = _median_duration(fetch)
        run.measure(f"{name} ms", seconds * 1000)
        if name != "custom object LIST":
            run.report("lists", f"a {name} returns the expected objects in the expected order: {found == expected}")
    _check_pagination_snapshot(run, path)
    _check_old_revision(run)
    run.report("lists", run.plane.kubectl("get", "cm", "-A", "--chunk-size=500", "-o", "name").count("configmap/map-"))
    selected = run.api.get(path, labelSelector="no=such", fieldSelector="metadata.name=map-00001")
    run.report("lists", f"by label: {len(selected['items'])}")
    selected = run.api.get(path, fieldSelector="metadata.name=map-00001")
    run.report("lists", f"by name: {names(selected)}")


def _median_duration(fetch: Callable[[], list[str]]) -> tuple[list[str], float]:
    seconds = []
    for _ in range(LISTS):
        started_at = time.monotonic()
        found = fetch()
        seconds.append(time.monotonic() - started_at)
    return found, statistics.median(seconds)


def _check_pagination_snapshot(run: ScenarioRun, path: str) -> None:
    """Check that a paginated list keeps its original revision if an object is created between page requests."""
    before = names(run.api.get(path))
    first = run.api.get(path, limit=str(PAGE))
    run.api.create(config_maps_path("five"), config_map("between-pages"))
    found = names(first)
    if token := first["metadata"].get("continue"):
        rest, pages, versions = list_paginated(run.api, path, **{"continue": token})
        found += rest
        run.report(
            "lists",
            f"{pages + 1} pages have the same resourceVersion: {versions == {first['metadata']['resourceVersion']}}",
        )
        run.report("lists", f"objects remaining after the first page: {first['metadata'].get('remainingItemCount')}")
    run.report(
        "lists",
        "a paginated list returns exactly the objects that existed when the first page was requested: "
        f"{found == before}",
    )
    run.report(
        "lists",
        "a later list request returns the object that was created between two page requests: "
        f"{'five/between-pages' in names(run.api.get(path))}",
    )


def _check_old_revision(run: ScenarioRun) -> None:
    """Test Kubernetes LIST requests at an earlier revision and at a future revision."""
    path = config_maps_path("five")
    before = run.api.get(path)
    run.api.call("DELETE", f"{path}/between-pages")
    exact = {"resourceVersion": before["metadata"]["resourceVersion"], "resourceVersionMatch": "Exact"}
    run.report("lists", f"a list at an earlier revision matches: {names(run.api.get(path, **exact)) == names(before)}")
    future = {"resourceVersion": str(revision(before) + 1_000_000), "resourceVersionMatch": "NotOlderThan"}
    status, response = run.api.call("GET", path, **future)
    run.report("lists", f"HTTP status of a LIST request at a future revision: {status} {response.get('reason')}")


def check_watch_list(run: ScenarioRun) -> None:
    """Check the Kubernetes WatchList feature, which lists objects through a watch.

    Every object must arrive as an ADDED event. A BOOKMARK event must then mark the end of the list.
    """
    expected = names(run.api.get("/api/v1/configmaps"))
    query = {"sendInitialEvents": "true", "resourceVersionMatch": "NotOlderThan"}
    started_at, found, closed = time.monotonic(), [], False
    for event in run.api.watch("/api/v1/configmaps", 60, **query):
        metadata = event["object"]["metadata"]
        if event["type"] == "BOOKMARK" and metadata.get("annotations", {}).get(INITIAL_END) == "true":
            closed = True
            break
        found.append(f"{metadata['namespace']}/{metadata['name']}")
    run.measure("WatchList ms", (time.monotonic() - started_at) * 1000)
    run.report(
        "watch-list",
        f"the streamed list has the expected objects: {sorted(found) == sorted(expected)}; "
        f"the streamed list ends with a bookmark: {closed}",
    )


class Watcher:
    """Runs one watch on a thread, and records its events and bookmarks."""

    def __init__(self, api: Api, path: str, start: str) -> None:
        self.events: list[tuple[str, str, int]] = []
        self.bookmarks: list[int] = []
        self.errors: list[str] = []
        self._api, self._path, self._start = api, path, start
        self._thread = threading.Thread(target=self._follow, daemon=True)
        self._thread.start()

    def _follow(self) -> None:
        for event in self._api.watch(self._path, WATCH_SECONDS, resourceVersion=self._start):
            if event["type"] == "ERROR":
                self.errors.append(event["object"].get("reason", ""))
                continue
            if event["type"] == "BOOKMARK":
                self.bookmarks.append(revision(event["object"]))
                continue
            self.events.append((event["type"], event["object"]["metadata"]["name"], revision(event["object"])))

    def join(self) -> None:
        self._thread.join(WATCH_SECONDS + 60)


def check_watches(run: ScenarioRun) -> None:
    """Run fifty watches, which must all see the same changes in the same order, with increasing revisions.

    Each watch must receive a bookmark before it ends.
    """
    path = config_maps_path("three")
    start = run.api.get(path)["metadata"]["resourceVersion"]
    watchers = [Watcher(run.api, path, start) for _ in range(WATCHES)]
    count = run.scaled(CHANGES)
    with run.timed("watched change", count):
        run_concurrently(lambda n: _create_update_delete(run, n), range(count))
        wait_until(lambda: all(len(each.events) >= 3 * count for each in watchers), "every watch saw every change", 60)
    for watcher in watchers:
        watcher.join()
    first = watchers[0].events
    run.report("watches", f"{len(first)} events, {len({name for _, name, _ in first})} objects")
    run.report("watches", f"all watches saw the same events: {all(each.events == first for each in watchers)}")
    rising = [number for _, _, number in first]
    run.report("watches", f"revisions strictly increase: {rising == sorted(set(rising))}")
    run.report("watches", f"watches with a bookmark: {sum(bool(each.bookmarks) for each in watchers)}")
    are_current = all(each.bookmarks and each.bookmarks[-1] >= rising[-1] for each in watchers)
    run.report("watches", f"every watch received a bookmark at or after the revision of the last event: {are_current}")
    run.report("watches", f"errors: {sorted({error for each in watchers for error in each.errors})}")


def _create_update_delete(run: ScenarioRun, number: int) -> None:
    path = config_maps_path("three")
    run.api.create(path, config_map(f"passing-{number:04}"))
    run.api.call("PATCH", f"{path}/passing-{number:04}", {"data": {"a": "b"}}, MERGE_PATCH)
    run.api.call("DELETE", f"{path}/passing-{number:04}")


def report_inventory(run: ScenarioRun) -> None:
    """Report how many ConfigMaps and custom resources exist.

    Upstream etcd and the server under test must end the scenario with the same counts.
    """
    for namespace in NAMESPACES:
        run.report("inventory", f"{namespace}: {len(run.api.get(config_maps_path(namespace))['items'])} ConfigMaps")
    run.report("inventory", f"{len(run.api.get(WIDGET_PATH)['items'])} widgets")
