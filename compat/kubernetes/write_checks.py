"""Test writes of namespaces, ConfigMaps and custom resources, including conflicts and server-side apply."""

from __future__ import annotations

from collections import Counter

from .api_client import APPLY_PATCH, MERGE_PATCH, Json
from .processes import wait_until
from .scenario_context import ScenarioRun, run_concurrently

NAMESPACES = ("one", "two", "three", "four", "five")
CONFIG_MAPS, WIDGETS, INCREMENTS, CONFLICTING_UPDATES = 5000, 2000, 200, 50
WIDGET_PATH = "/apis/compat.example/v1/namespaces/one/widgets"
WIDGET_CRD: Json = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "widgets.compat.example"},
    "spec": {
        "group": "compat.example",
        "scope": "Namespaced",
        "names": {"plural": "widgets", "singular": "widget", "kind": "Widget", "listKind": "WidgetList"},
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "subresources": {"status": {}},
                "schema": {
                    "openAPIV3Schema": {
                        "type": "object",
                        "properties": {
                            "spec": {"type": "object", "properties": {"size": {"type": "integer", "minimum": 0}}},
                            "status": {"type": "object", "properties": {"phase": {"type": "string"}}},
                        },
                    }
                },
            }
        ],
    },
}


def config_maps_path(namespace: str) -> str:
    return f"/api/v1/namespaces/{namespace}/configmaps"


def config_map(name: str, **data: str) -> Json:
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": data}


def widget(name: str, size: int) -> Json:
    return {"apiVersion": "compat.example/v1", "kind": "Widget", "metadata": {"name": name}, "spec": {"size": size}}


def revision(resource: Json) -> int:
    return int(resource["metadata"]["resourceVersion"])


def check_namespaces(run: ScenarioRun) -> None:
    for name in NAMESPACES:
        run.report("namespaces", run.plane.kubectl("create", "namespace", name).strip())
    run.report("namespaces", run.plane.kubectl("create", "namespace", NAMESPACES[0]).strip())
    found = run.plane.kubectl("get", "namespaces", "-o", "name").split()
    run.report("namespaces", " ".join(found))


def check_concurrent_creates(run: ScenarioRun) -> None:
    """Create ConfigMaps from eight concurrent clients.

    Each ConfigMap must get its own resourceVersion. The resourceVersion of a subsequent list must be at least as high
    as that of every ConfigMap.
    """
    count = run.scaled(CONFIG_MAPS)

    def create(number: int) -> int:
        namespace = NAMESPACES[number % len(NAMESPACES)]
        made = run.api.create(
            config_maps_path(namespace), config_map(f"map-{number:05}", number=str(number), text="x" * 400)
        )
        return revision(made)

    with run.timed("ConfigMap created", count):
        revisions = run_concurrently(create, range(count))
    listed = run.api.get("/api/v1/configmaps")
    run.report("configmaps", f"{len(listed['items'])} listed, {len(set(revisions))} resourceVersions")
    run.report("configmaps", f"the list includes the latest resourceVersion: {revision(listed) >= max(revisions)}")
    stored = {item["metadata"]["name"]: item["metadata"]["resourceVersion"] for item in listed["items"]}
    same = sum(stored[f"map-{number:05}"] == str(made) for number, made in enumerate(revisions))
    run.report("configmaps", f"{same} ConfigMaps in the list still have their original resourceVersion")
    run.report("configmaps", Counter(item["metadata"]["namespace"] for item in listed["items"]).most_common())


def check_custom_objects(run: ScenarioRun) -> None:
    run.report(
        "custom-objects", run.api.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", WIDGET_CRD)["kind"]
    )
    wait_until(lambda: run.api.call("GET", WIDGET_PATH)[0] == 200, "the custom resource is served", 60)
    run.report(
        "custom-objects", run.plane.kubectl("wait", "--for=condition=Established", "crd/widgets.compat.example").strip()
    )
    count = run.scaled(WIDGETS)
    with run.timed("custom object created", count):
        run_concurrently(lambda n: run.api.create(WIDGET_PATH, widget(f"widget-{n:05}", n)), range(count))
    listed = run.api.get(WIDGET_PATH)["items"]
    run.report(
        "custom-objects",
        f"{len(listed)} objects are listed, and their sizes add up to {sum(item['spec']['size'] for item in listed)}",
    )
    status, response = run.api.call("POST", WIDGET_PATH, widget("negative", -1))
    run.report("custom-objects", f"{status} {response['message']}")
    status, response = run.api.call("POST", WIDGET_PATH, widget("widget-00000", 1))
    run.report("custom-objects", f"{status} {response['message']}")
    path = f"{WIDGET_PATH}/widget-00000"
    changed = run.api.call("PATCH", f"{path}/status", {"status": {"phase": "Done"}}, MERGE_PATCH)[1]
    run.report("custom-objects", f"generation {changed['metadata']['generation']} {changed['status']}")


def check_conflicts(run: ScenarioRun) -> None:
    """Check that conflicting updates of a ConfigMap do not overwrite each other.

    Exactly one of two concurrent updates must succeed. Eight clients then increment a counter and retry after each
    conflict, and the final count must include every increment.
    """
    path = config_maps_path("one")
    outcomes: Counter[tuple[int, ...]] = Counter()
    for number in range(min(CONFLICTING_UPDATES, run.scaled(CONFIG_MAPS) // len(NAMESPACES))):
        read = run.api.get(f"{path}/map-{number * len(NAMESPACES):05}")

        def replace(who: str, read: Json = read) -> int:
            target = f"{path}/{read['metadata']['name']}"
            return run.api.call("PUT", target, {**read, "data": {**read["data"], "who": who}})[0]

        outcomes[tuple(sorted(run_concurrently(replace, ("a", "b"), 2)))] += 1
    run.report("conflicts", f"status codes for two concurrent updates: {sorted(outcomes)}")
    run.api.create(path, config_map("counter", count="0"))
    with run.timed("counted", run.scaled(INCREMENTS)):
        rounds = run_concurrently(lambda _: _increment(run, f"{path}/counter"), range(run.scaled(INCREMENTS)))
    run.report("conflicts", f"counted to {run.api.get(f'{path}/counter')['data']['count']}")
    run.measure("conflicts while counting", sum(rounds))
    status, response = run.api.call("DELETE", f"{path}/counter", {"preconditions": {"resourceVersion": "1"}})
    run.report("conflicts", f"status of a delete that requires resourceVersion 1: {status} {response['reason']}")
    before = revision(run.api.get(f"{path}/counter"))
    _increment(run, f"{path}/counter")
    after = revision(run.api.get(f"{path}/counter"))
    run.report("conflicts", f"an update gives a higher resourceVersion: {after > before}")
    same = run.api.call("PATCH", f"{path}/counter", {"metadata": {}}, MERGE_PATCH)[1]
    run.report("conflicts", f"a no-op update keeps the resourceVersion: {revision(same) == after}")


def _increment(run: ScenarioRun, path: str) -> int:
    """Increment the counter in the ConfigMap at ``path``, retrying on conflict. Return the number of conflicts."""
    for tries in range(10_000):
        read = run.api.get(path)
        read["data"]["count"] = str(int(read["data"]["count"]) + 1)
        if (status := run.api.call("PUT", path, read)[0]) == 200:
            return tries
        if status != 409:
            raise RuntimeError(f"PUT {path} failed with status {status}")
    raise RuntimeError(f"PUT {path} conflicted with another writer in every attempt")


def check_server_side_apply(run: ScenarioRun) -> None:
    """Use server-side apply with two field managers, through the API and through kubectl."""
    path = f"{config_maps_path('two')}/applied"

    def patch(manager: str, force: str = "false", **data: str) -> str:
        body = config_map("applied", **data)
        status, response = run.api.call("PATCH", path, body, APPLY_PATCH, fieldManager=manager, force=force)
        return f"{manager}: {status} {response.get('data') or response.get('message')}"

    run.report("apply", patch("alice", color="red", size="1"))
    run.report("apply", patch("bob", color="blue"))
    run.report("apply", patch("bob", "true", color="blue"))
    run.report("apply", patch("alice", size="1"))
    run.report("apply", patch("alice", size="2"))
    managed = run.api.get(path)["metadata"]["managedFields"]
    run.report("apply", sorted((entry["manager"], sorted(entry["fieldsV1"]["f:data"])) for entry in managed))
    text = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: applied, namespace: two}\ndata: {color: green}\n"
    run.report("apply", run.plane.kubectl("apply", "--server-side", "-f", "-", stdin=text).splitlines()[0])
    run.report("apply", run.plane.kubectl("apply", "--server-side", "--force-conflicts", "-f", "-", stdin=text).strip())
    run.report("apply", run.api.get(path)["data"])
