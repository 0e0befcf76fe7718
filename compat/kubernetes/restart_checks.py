"""Test how Kubernetes recovers when the API server is restarted or the etcd server is killed.

The etcd server is killed while eight clients are writing. This module also provides a poller for /readyz.
"""

from __future__ import annotations

import threading
import time

from .api_client import Api, Json
from .processes import wait_until
from .read_checks import names
from .scenario_context import WORKERS, ScenarioRun, run_concurrently
from .write_checks import NAMESPACES, config_map, config_maps_path, revision

LOAD_SECONDS, PROBE_SECONDS = 8.0, 0.2


class Prober:
    """Polls /readyz five times per second until it is stopped."""

    def __init__(self, api: Api) -> None:
        self.probes = self.ready = 0
        self._api, self._end = api, threading.Event()
        self._thread = threading.Thread(target=self._probe, daemon=True)
        self._thread.start()

    def _probe(self) -> None:
        while not self._end.wait(PROBE_SECONDS):
            self.probes += 1
            self.ready += self._api.call("GET", "/readyz")[0] == 200

    def stop(self) -> float:
        """Stop polling, and return the percentage of successful responses."""
        self._end.set()
        self._thread.join()
        return 100.0 * self.ready / max(1, self.probes)


def check_apiserver_restart(run: ScenarioRun) -> None:
    """Restart the API server, and check that all objects and their revisions are preserved."""
    before = run.api.get("/api/v1/configmaps")
    run.measure("API server ready again s", run.plane.restart())
    after = run.api.get("/api/v1/configmaps")
    run.report("apiserver-restart", f"the objects are unchanged: {names(before) == names(after)}")
    versions = [item["metadata"]["resourceVersion"] for item in before["items"]]
    same = versions == [item["metadata"]["resourceVersion"] for item in after["items"]]
    run.report("apiserver-restart", f"each object kept its resourceVersion: {same}")
    run.report(
        "apiserver-restart",
        f"the list's resourceVersion is at least as high as before the restart: {revision(after) >= revision(before)}",
    )


class WriteLoad:
    """A write workload of eight clients that keep writing during failures and record each acknowledged write."""

    def __init__(self, api: Api) -> None:
        self.acknowledged: dict[str, int] = {}
        self.ack_times: list[float] = []
        self._api, self._end = api, threading.Event()
        self._threads = [threading.Thread(target=self._write, args=(n,), daemon=True) for n in range(WORKERS)]
        for thread in self._threads:
            thread.start()

    def _write(self, writer: int) -> None:
        number = 0
        while not self._end.is_set():
            name = f"load-{writer}-{number:05}"
            status, made = self._api.call("POST", config_maps_path("five"), config_map(name))
            if status == 201:
                self.acknowledged[name] = revision(made)
                self.ack_times.append(time.monotonic())
            else:
                time.sleep(0.05)
            number += 1

    def stop(self) -> None:
        self._end.set()
        for thread in self._threads:
            thread.join()


class ResumingWatcher:
    """A Kubernetes client that lists objects once and then watches them.

    When a watch ends, the client starts a new watch from the last revision that it received.
    """

    def __init__(self, api: Api, path: str) -> None:
        listed = api.get(path)
        self.added: list[str] = []
        self.relists = 0
        self._api, self._path, self._from = api, path, listed["metadata"]["resourceVersion"]
        self._end = threading.Event()
        self._thread = threading.Thread(target=self._follow, daemon=True)
        self._thread.start()

    def _follow(self) -> None:
        while not self._end.is_set():
            for event in self._api.watch(self._path, 300, resourceVersion=self._from):
                self._handle_event(event)
                if self._end.is_set():
                    return
            self._end.wait(0.2)

    def _handle_event(self, event: Json) -> None:
        if event["type"] == "ERROR":
            self.relists += event["object"].get("code") == 410
            return
        self._from = event["object"]["metadata"]["resourceVersion"]
        if event["type"] == "ADDED":
            self.added.append(event["object"]["metadata"]["name"])

    def stop(self) -> None:
        """Tell the watch thread to stop, and return immediately.

        The thread does not exit until the next event arrives.
        """
        self._end.set()


def check_leader_kill(run: ScenarioRun) -> None:
    """Kill the etcd leader while clients are writing, and check that the API server recovers.

    Every acknowledged write must survive, and a watch must not deliver any write twice.
    """
    watcher = ResumingWatcher(run.api, config_maps_path("five"))
    load = WriteLoad(run.api)
    time.sleep(LOAD_SECONDS)
    killed = time.monotonic()
    run.store.kill_leader()
    run.measure("store healthy after kill -9 s", time.monotonic() - killed)
    wait_until(
        lambda: any(timestamp > killed + 0.5 for timestamp in load.ack_times), "a write succeeds after kill -9", 120
    )
    run.measure("first write after kill -9 s", next(m for m in sorted(load.ack_times) if m > killed + 0.5) - killed)
    time.sleep(LOAD_SECONDS)
    load.stop()
    _check_after_kill(run, load, watcher)


def _check_after_kill(run: ScenarioRun, load: WriteLoad, watcher: ResumingWatcher) -> None:
    stored = {item["metadata"]["name"]: revision(item) for item in run.api.get(config_maps_path("five"))["items"]}
    kept = all(stored.get(name) == number for name, number in load.acknowledged.items())
    run.measure("acknowledged under kill -9", len(load.acknowledged))
    run.report("kill-9", f"every acknowledged object exists with its resourceVersion: {kept}")
    run.report("kill-9", f"all resourceVersions are unique: {len(set(stored.values())) == len(stored)}")
    wait_until(lambda: set(load.acknowledged) <= set(watcher.added), "the watch has delivered every object", 60)
    run.report("kill-9", f"the watch delivered each object once: {len(watcher.added) == len(set(watcher.added))}")
    run.report("kill-9", f"the watch had to relist: {watcher.relists > 0}")
    watcher.stop()
    loaded = [f"{config_maps_path('five')}/{name}" for name in stored if name.startswith("load-")]
    deleted = run_concurrently(lambda path: run.api.call("DELETE", path)[0], loaded)
    run.report("kill-9", f"status codes for deleting all objects: {sorted(set(deleted))}")
    known = {item["metadata"]["name"] for item in run.api.get("/api/v1/namespaces")["items"]}
    run.report("kill-9", f"the namespaces still exist: {set(NAMESPACES) <= known}")
