"""Test the automatic cleanup in Kubernetes: event TTLs, garbage collection, namespace deletion and compaction."""

from __future__ import annotations

import re
import urllib.request

from .api_client import Api, Json
from .control_plane import COMPACTION_SECONDS, EVENT_SECONDS
from .processes import wait_until
from .scenario_context import ScenarioRun, run_concurrently
from .write_checks import config_map, config_maps_path

EVENTS, DEPENDENTS, NAMESPACE_OBJECTS = 40, 30, 200
TIMEOUT_SECONDS = 120.0


def put_events(run: ScenarioRun) -> int:
    """Create Kubernetes Event objects for the expiration test.

    Return the number of Events in the namespace.
    """
    path = "/api/v1/namespaces/one/events"

    def create(number: int) -> None:
        involved = {"kind": "ConfigMap", "namespace": "one", "name": f"map-{number:05}"}
        body: Json = {"apiVersion": "v1", "kind": "Event", "metadata": {"name": f"event-{number}"}}
        run.api.create(path, {**body, "involvedObject": involved, "reason": "Seen", "type": "Normal"})

    run_concurrently(create, range(EVENTS))
    return len(run.api.get(path)["items"])


def check_event_ttl(run: ScenarioRun) -> None:
    """Create Kubernetes Event objects, and wait for them to expire.

    The etcd keys of Events have leases. When a lease expires, etcd deletes its keys, and the API server learns of the
    deletions through a watch.
    """
    path = "/api/v1/namespaces/one/events"
    run.report("event-ttl", f"{put_events(run)} events")
    seconds = wait_until(
        lambda: not run.api.get(path)["items"], "all events have expired", EVENT_SECONDS + TIMEOUT_SECONDS
    )
    run.report(
        "event-ttl",
        f"the last event expired after more than half of the TTL had passed: {seconds > EVENT_SECONDS / 2}",
    )
    run.measure("events gone after s", seconds)


def check_garbage_collection(run: ScenarioRun) -> None:
    """Delete owner objects, and wait for the Kubernetes garbage collector to process their dependents."""
    run.plane.manager.start()
    for policy, remaining in (("Background", 0), ("Foreground", 0), ("Orphan", DEPENDENTS)):
        status, seconds = _delete_owner(run, policy, remaining)
        run.report("garbage-collection", f"{policy}: {status}, owner deleted, {remaining} dependents remain")
        run.measure(f"garbage collection {policy} s", seconds)


def _delete_owner(run: ScenarioRun, policy: str, remaining: int) -> tuple[int, float]:
    """Create a ConfigMap that owns other objects, and delete that owner with the propagation policy ``policy``.

    Return the HTTP status of the deletion, and the seconds from the deletion until garbage collection finished.
    ``remaining`` is the number of dependents that are expected to remain.

    Raises ScenarioFailed if garbage collection does not finish within TIMEOUT_SECONDS.
    """
    path, name, prefix = config_maps_path("four"), f"owner-{policy.lower()}", f"dependent-{policy.lower()}-"
    owner = run.api.create(path, config_map(name))
    run_concurrently(lambda n: run.api.create(path, _dependent(f"{prefix}{n}", owner)), range(DEPENDENTS))
    status = run.api.call("DELETE", f"{path}/{name}", {"propagationPolicy": policy})[0]
    what = f"garbage collection with the {policy} policy has finished"
    return status, wait_until(lambda: _is_collected(run.api, path, name, prefix, remaining), what, TIMEOUT_SECONDS)


def _dependent(name: str, owner: Json) -> Json:
    metadata = owner["metadata"]
    reference = {"apiVersion": "v1", "kind": "ConfigMap", "name": metadata["name"], "uid": metadata["uid"]}
    resource = config_map(name)
    resource["metadata"]["ownerReferences"] = [{**reference, "blockOwnerDeletion": True}]
    return resource


def _is_collected(api: Api, path: str, owner: str, prefix: str, remaining: int) -> bool:
    """Return whether Kubernetes has finished garbage collection for the deleted object ``owner``.

    The owner must be gone, and exactly ``remaining`` dependents must still exist. ``remaining`` is 0 unless the owner
    was deleted with the Orphan propagation policy. The remaining dependents must have no owner reference.
    """
    items = api.get(path)["items"]
    mine = [item for item in items if item["metadata"]["name"].startswith(prefix)]
    free = [item for item in mine if "ownerReferences" not in item["metadata"]]
    return len(mine) == len(free) == remaining and all(item["metadata"]["name"] != owner for item in items)


def check_namespace_deletion(run: ScenarioRun) -> None:
    """Delete a namespace that contains objects. The namespace controller deletes the objects first."""
    run.plane.kubectl("create", "namespace", "doomed")
    run_concurrently(
        lambda n: run.api.create(config_maps_path("doomed"), config_map(f"d-{n}")), range(NAMESPACE_OBJECTS)
    )
    output = run.plane.kubectl("delete", "namespace", "doomed", "--wait=true", "--timeout=120s").strip()
    run.report("garbage-collection", f"{output}; then {run.api.call('GET', '/api/v1/namespaces/doomed')[0]}")
    run.report("garbage-collection", f"{len(run.api.get(config_maps_path('doomed'))['items'])} objects remain")


def check_compaction(run: ScenarioRun, old: str) -> None:
    """Wait until the resourceVersion ``old`` is compacted, and then send a list request and a watch request for it.

    The list request must fail with status 410. The watch request may either fail in the same way or be served from the
    API server's cache.
    """
    query = {"resourceVersion": old, "resourceVersionMatch": "Exact"}
    wait_until(
        lambda: run.api.call("GET", config_maps_path("one"), **query)[0] == 410,
        "the API server has compacted the store",
        3 * COMPACTION_SECONDS + TIMEOUT_SECONDS,
        1.0,
    )
    status, response = run.api.call("GET", config_maps_path("one"), **query)
    run.report(
        "compaction",
        f"HTTP status of a LIST request at the compacted resourceVersion (410 expected): {status} {response['reason']}",
    )
    # The API server's cache may still have all events since then, depending on how full it is.
    watched = run.api.watch(config_maps_path("one"), 10, resourceVersion=old)
    codes = {event["object"].get("code") if event["type"] == "ERROR" else None for event in watched}
    run.report(
        "compaction",
        "a watch from the compacted resourceVersion returns no error other than 410 Gone: "
        f"{codes in ({410}, {None}, set())}",
    )


def report_called_rpcs(run: ScenarioRun) -> None:
    """Print the names of the etcd RPCs that the API server has called, such as RangeStream.

    The names come from the metrics of the etcd members.
    """
    started: set[str] = set()
    for url in run.store.urls:
        with urllib.request.urlopen(f"{url}/metrics", timeout=30) as response:
            text = str(response.read(), "utf-8")
        counted = re.findall(r'^grpc_server_started_total\{grpc_method="(\w+)".*\} (\S+)$', text, re.MULTILINE)
        started |= {method for method, count in counted if float(count)}
    run.report("calls", " ".join(sorted(started)))
