"""The server's CPU time for requests to the JSON gateway. The peer is etcd."""

import json
from base64 import b64decode, b64encode
from contextlib import ExitStack, closing
from functools import partial
from http.client import HTTPConnection

from tests.bench.interfaces.data import fill
from tests.bench.interfaces.job import OURS, job
from tests.bench.measure import cpu_seconds
from tests.servers import UPSTREAM_ETCD, Server, command_under_test


def text(data):
    return b64encode(data).decode()


KEYS = {"key": text(b"app/"), "range_end": text(b"app0")}


def post(connection, path, **body):
    connection.request("POST", f"/v3/{path}", json.dumps(body).encode())
    response = connection.getresponse()
    assert response.status == 200, response.read()
    return response


def measure(server, workload, *arguments):
    with closing(HTTPConnection(server.endpoint, timeout=60)) as connection:
        post(connection, "kv/range", key=text(b"connect")).read()
        before = cpu_seconds(server.pid)
        workload(connection, *arguments)
        return cpu_seconds(server.pid) - before


def gateway_job(feature, usual_size, unit):
    def make(workload):
        @job(f"JSON gateway, {feature}", usual_size, unit)
        def prepare(folder, size):
            with ExitStack() as stack:
                contestants = {}
                for name, command in {OURS: command_under_test(), "etcd": UPSTREAM_ETCD}.items():
                    (folder / name).mkdir()
                    flags = ["--heartbeat-interval=20", "--election-timeout=100"]
                    server = stack.enter_context(Server(command, folder / name, flags))
                    contestants[name] = partial(measure, server, workload, *fill(server.endpoint, "app/", size))
                yield contestants

        return prepare

    return make


@gateway_job("put", 30, "puts")
def puts(connection, pairs, _):
    for key, value in pairs:
        assert json.load(post(connection, "kv/put", key=text(key), value=text(value)))["header"]["revision"]


@gateway_job("get", 30, "gets")
def gets(connection, pairs, _):
    for key, value in pairs:
        assert json.load(post(connection, "kv/range", key=text(key)))["kvs"][0]["value"] == text(value)


@gateway_job("list", 1000, "keys")
def lists(connection, pairs, _):
    found = json.load(post(connection, "kv/range", **KEYS))["kvs"]
    assert [b64decode(each["value"]) for each in found] == [value for _, value in sorted(pairs)]


@gateway_job("watch", 1000, "events")
def watch(connection, pairs, revision):
    lines, events = post(connection, "watch", create_request=KEYS | {"start_revision": revision + 1}), []
    while len(events) < len(pairs):
        events += json.loads(lines.readline())["result"].get("events", ())
    assert [b64decode(each["kv"]["key"]) for each in events] == [key for key, _ in pairs]
