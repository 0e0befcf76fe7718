"""Functions that take the place of a suite in the two runs of ``--find-duplicates``."""

import json

from pyetcd.envtest.duplicates.recorder import ObjectRecorder
from pyetcd.testing.kubernetes.exploration.watch_stream import WatchEvent
from pyetcd.testing.kubernetes.proxy.connection import Exchange, Response
from pyetcd.testing.kubernetes.proxy.request import Request
from tests.envtest.runs import owned

PODS = "/api/v1/namespaces/default/pods"


class Server:
    """Sends traffic through a recorder. Each request takes a quarter of a second."""

    pause = 0.25

    def __init__(self, run, name="server"):
        self.run, self.settings, self.now, self.count = run, run.read_settings(), 0.0, 0
        self.recorder = ObjectRecorder(run, name, "controllers", lambda: self.now)

    def send(self, method, path, body=None, response=None, status=201):
        self.now += self.pause
        request = Request(method, path, [], json.dumps(body).encode())
        self.recorder.intercept(request, Exchange()).on_response(Response(status, [], json.dumps(response).encode()))
        return request

    def create(self, count=1, prefix="web-", path=PODS, *, is_watched=True, is_named=False, status=201, **owner):
        for _ in range(count):
            self.count += 1
            metadata = owned(f"{prefix}{self.count}", **owner)["metadata"] | {"generateName": prefix}
            request = self.send("POST", path, metadata if is_named else {}, {"metadata": metadata}, status)
            if is_watched:
                self.event("ADDED", metadata["name"], request.namespace)

    def event(self, kind, name, namespace="default"):
        metadata = {"name": name, "namespace": namespace, "generateName": "any"}
        self.recorder.note_event("pods", WatchEvent(b"", kind, metadata), self.settings.lag)
        self.run.record("delayed", "pods")


def creates(*arguments, **options):
    return lambda server: server.create(*arguments, **options)
