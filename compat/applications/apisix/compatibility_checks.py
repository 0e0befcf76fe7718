"""Send the requests that Apache APISIX sends to etcd's JSON gateway.

The APISIX Admin API writes routes with compare-and-swap. Each data plane (an APISIX proxy process) reads all routes,
and then watches the entire prefix from the revision of that read. A data plane reads all routes again if its last
revision has been compacted.
"""

from __future__ import annotations

import base64
import http.client
import json
import os
import sys
import time
import urllib.request
from typing import Any

ENDPOINT = os.environ["COMPAT_ENDPOINT"]
PREFIX, END = "/apisix/routes/", "/apisix/routes0"


def b64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def call(path: str, body: dict[str, Any]) -> Any:
    request = urllib.request.Request(f"http://{ENDPOINT}/v3/{path}", json.dumps(body).encode())
    with urllib.request.urlopen(request, timeout=10) as response:
        return json.load(response)


def report(feature: str, *values: object) -> None:
    print(f"{feature}: {' '.join(json.dumps(value) for value in values)}", flush=True)


def create(key: str, value: dict[str, Any]) -> Any:
    """Create a key only if it does not exist, with the same request that Apache APISIX's Admin API sends."""
    absent = {"key": b64(key), "target": "CREATE", "result": "EQUAL", "create_revision": "0"}
    put = {"requestPut": {"key": b64(key), "value": b64(json.dumps(value))}}
    get = {"requestRange": {"key": b64(key)}}
    return call("kv/txn", {"compare": [absent], "success": [put], "failure": [get]})


class Watch:
    """A watch through the JSON gateway. Its events arrive in one chunked HTTP response that never ends."""

    def __init__(self, revision: int) -> None:
        self.connection = http.client.HTTPConnection(ENDPOINT, timeout=20)
        create = {"key": b64(PREFIX), "range_end": b64(END), "start_revision": revision, "prev_kv": True}
        body = json.dumps({"create_request": {**create, "progress_notify": True}})
        self.connection.request("POST", "/v3/watch", body)
        self.response = self.connection.getresponse()

    def next(self) -> Any:
        return json.loads(self.response.readline())


def routes() -> int:
    """Create routes, read all routes as an APISIX proxy does at startup, and return the revision of that read."""
    for number in (1, 2):
        report("routes", create(f"{PREFIX}{number}", {"uri": f"/{number}", "upstream": {"nodes": {"127.0.0.1:80": 1}}}))
    report("routes", create(f"{PREFIX}1", {}))
    everything = call("kv/range", {"key": b64(PREFIX), "range_end": b64(END)})
    report("routes", everything)
    return int(everything["header"]["revision"])


def watch(revision: int) -> None:
    stream = Watch(revision + 1)
    report("watch", stream.next())
    call("kv/put", {"key": b64(f"{PREFIX}1"), "value": b64("{}")})
    report("watch", stream.next())
    call("kv/deleterange", {"key": b64(f"{PREFIX}2")})
    report("watch", stream.next())
    stream.connection.close()


def heartbeat() -> None:
    """Write a status key with a lease and renew the lease, as each APISIX proxy process does."""
    lease = call("lease/grant", {"TTL": 100})["ID"]
    call("kv/put", {"key": b64("/apisix/data_plane/server_info/1"), "value": b64("{}"), "lease": lease})
    alive = call("lease/keepalive", {"ID": lease})
    report("heartbeat", alive["result"]["TTL"], alive["result"]["ID"] == lease)


def compacted(revision: int) -> None:
    newest = int(call("kv/range", {"key": b64(PREFIX)})["header"]["revision"])
    call("kv/compaction", {"revision": newest})
    stream = Watch(revision)
    report("compacted", stream.next(), stream.next())
    report("compacted", "read again", call("kv/range", {"key": b64(PREFIX), "range_end": b64(END)}))


def reconnect() -> None:
    print("!restart", flush=True)
    sys.stdin.readline()
    while True:
        try:
            report("reconnect", call("kv/range", {"key": b64(PREFIX), "range_end": b64(END), "keys_only": True}))
            return
        except OSError:
            time.sleep(0.2)


def main() -> None:
    revision = routes()
    watch(revision)
    heartbeat()
    compacted(revision)
    reconnect()


if __name__ == "__main__":
    main()
