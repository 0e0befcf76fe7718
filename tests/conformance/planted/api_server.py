"""Let a real kube-apiserver decide whether a server works for Kubernetes, and record the requests that it sends."""

import json
import ssl
import time
from contextlib import closing
from http.client import HTTPSConnection

from pyetcd.conformance.case_format.case import StepKind
from pyetcd.conformance.case_format.case_files import load_all
from pyetcd.conformance.case_format.requests import decode_request
from pyetcd.conformance.case_format.schema import RPCS
from pyetcd.conformance.case_format.text_format import parse

from pyetcd.launch.kube_apiserver import KubeAPIServer
from pyetcd.launch.program import NotReady
from tests.backup.programs import from_conda
from tests.conformance.planted.checkers import etcd_with
from tests.conformance.tampering_proxy import Bug

FLAGS = ("--event-ttl=2s", "--etcd-compaction-interval=5s")
MAPS, EVENTS = (f"/api/v1/namespaces/kube-system/{kind}" for kind in ("configmaps", "events"))


def fields(name, message):
    """Return the RPC's name and the paths of the fields that a request sets."""
    found = {name}
    for field, value in message.ListFields():
        found.add(path := f"{name}.{field.name}")
        for each in ([value] if hasattr(value, "ListFields") else value) if field.message_type else ():
            found |= fields(path, each)
    return found


def profile_fields():
    found = {"Maintenance.Status"}  # Every run begins with this request.
    for step in (step for case in load_all() if case.kubernetes_effect for step in case.steps):
        rpc, request = decode_request(step)
        if step.kind is StepKind.SEND:
            found |= fields("Watch.Watch", parse(step.request, RPCS["Watch.Watch"].request, {}))
        elif request is not None:
            found |= fields(rpc.name, request)
    return found


def try_api_server(bugs):
    """Return what failed in the API server, or "" if it worked, and the request fields that it sent."""
    sent = set()
    recorders = [Bug(name, lambda request, name=name: sent.update(fields(name, request))) for name in RPCS]
    with etcd_with(*recorders, *bugs) as url:
        try:
            with KubeAPIServer(url, [str(from_conda("kube-apiserver"))], flags=FLAGS) as api:
                use_objects(api)
        except NotReady:
            return "the API server does not start", sent
        except (AssertionError, OSError, LookupError) as problem:
            return repr(problem), sent
    return "", sent


def use_objects(api):
    def send(method, path, body=None):
        trusted = ssl.create_default_context(cafile=api.certificate)
        with closing(HTTPSConnection("127.0.0.1", api.port, timeout=60, context=trusted)) as connection:
            connection.request(method, path, body and json.dumps(body), {"Authorization": f"Bearer {api.token}"})
            return json.loads(connection.getresponse().read())

    first, _ = (send("POST", MAPS, {"metadata": {"name": name}}) for name in "ab")
    assert send("POST", MAPS, {"metadata": {"name": "a"}}).get("code") == 409, "a duplicate was created"
    assert send("GET", f"{MAPS}?limit=1")["metadata"].get("continue"), "a list ended early"
    assert "data" in send("PUT", f"{MAPS}/a", {**first, "data": {"k": "1"}}), "an update failed"
    assert send("PUT", f"{MAPS}/a", {**first, "data": {"k": "2"}}).get("code") == 409, "a stale update succeeded"
    send("DELETE", f"{MAPS}/a")
    query = (
        f"watch=1&timeoutSeconds=3&fieldSelector=metadata.name=a&resourceVersion={first['metadata']['resourceVersion']}"
    )
    events = [json.loads(line)["type"] for line in api.get(f"{MAPS}?{query}", 60)[1].splitlines()]
    assert events == ["MODIFIED", "DELETED"], f"a watch delivered {events}"
    event = send("POST", EVENTS, {"metadata": {"name": "e"}, "involvedObject": {"namespace": "kube-system"}})
    assert event["kind"] == "Event", "an Event was rejected"
    deadline = time.monotonic() + 20
    while send("GET", f"{EVENTS}/e").get("code") != 404:
        assert time.monotonic() < deadline, "an Event did not expire"
        time.sleep(0.5)
