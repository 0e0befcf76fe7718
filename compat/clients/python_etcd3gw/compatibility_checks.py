"""Test the entire API of etcd3gw, which uses the JSON gateway."""

from __future__ import annotations

import base64
import queue
import threading
import time
from typing import Any

from etcd3gw import client as gateway
from etcd3gw.exceptions import Etcd3Exception
from output import HOST, PORT, describe, refused, restart, say

WAIT_SECONDS = 20


def b64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def kv(c: Any) -> None:
    say("kv", c.api_path, c.put("a", "1"), c.get("a"), c.get("missing"))
    say("kv", "create", c.create("a", "2"), c.create("new", "x"))
    say("kv", "replace", c.replace("new", "x", "y"), c.replace("new", "x", "z"))
    for name in ("p/1", "p/2", "p/3"):
        c.put(name, name.upper())
    say("kv", "metadata", c.get("a", metadata=True))
    say("kv", "prefix", c.get_prefix("p/", sort_order="descend", sort_target="key"))
    say("kv", "all", c.get_all(sort_order="ascend"))
    say("kv", "binary", c.put(b"b\x00\xff", b"\x00\xfe"), c.get(b"b\x00\xff"))
    say("kv", "delete", c.delete("new"), c.delete("new"), c.delete_prefix("p/"), c.delete_prefix("p/"))
    refused("kv", "empty key", lambda: c.put("", "1"))
    refused("kv", "raw", lambda: c.post(c.get_url("/kv/range"), json={"key": "!!"}))
    refused("kv", "unknown path", lambda: c.post(c.get_url("/kv/nothing"), json={}))


def txn(c: Any) -> None:
    compare = {"key": b64("a"), "result": "EQUAL", "target": "VALUE", "value": b64("1")}
    put = {"request_put": {"key": b64("a"), "value": b64("2"), "prev_kv": True}}
    read = {"request_range": {"key": b64("a")}}
    for _ in range(2):
        say("txn", c.transaction({"compare": [compare], "success": [put, read], "failure": [read]}))
    refused("txn", "twice", lambda: c.transaction({"compare": [], "success": [put, put], "failure": []}))


def lease(c: Any) -> None:
    one = c.lease(100)
    c.put("leased", "1", one)
    say("lease", one.ttl() in range(80, 101), one.keys(), one.refresh())
    say("lease", "revoke", one.revoke(), c.get("leased"))
    refused("lease", "revoke again", one.revoke)
    refused("lease", "ttl of none", one.ttl)


def watch(c: Any) -> None:
    seen: queue.Queue[Any] = queue.Queue()
    start = int(c.post(c.get_url("/kv/put"), json={"key": b64("x")})["header"]["revision"]) + 1
    c.put("w/a", "1")
    c.put("w/a", "2")
    c.delete("w/a")
    events, cancel = c.watch_prefix("w/", start_revision=start, prev_kv=True)
    for _ in range(3):
        say("watch", next(events))
    cancel()
    live, cancel = c.watch("w/live")
    reader = threading.Thread(target=lambda: seen.put(next(live)), daemon=True)
    reader.start()
    time.sleep(0.5)
    c.put("w/live", "now")
    say("watch", "live", seen.get(timeout=WAIT_SECONDS))
    cancel()
    refused("watch", "nothing comes", lambda: c.watch_once("w/nothing", timeout=1))


def lock(c: Any) -> None:
    first, second = c.lock("mutex", ttl=30), c.lock("mutex", ttl=30)
    say("lock", first.acquire(), first.is_acquired(), second.acquire(), second.is_acquired())
    say("lock", first.refresh(), first.release(), second.acquire(), second.release())


def maintenance(c: Any) -> None:
    status = c.status()
    volatile = {"dbSize", "dbSizeInUse"}
    say("maintenance", {key: value for key, value in sorted(status.items()) if key not in volatile})
    say("maintenance", c.post(c.get_url("/maintenance/alarm"), json={"action": "GET"}))
    say("maintenance", c.post(c.get_url("/maintenance/defragment"), json={}))
    say("maintenance", c.post(c.get_url("/kv/compaction"), json={"revision": "3"}))
    refused("maintenance", "compact again", lambda: c.post(c.get_url("/kv/compaction"), json={"revision": 3}))


def cluster(c: Any) -> None:
    say("cluster", c.members())


def auth(c: Any) -> None:
    """Test authentication. The library cannot manage users, so they are created with raw gateway requests."""
    say("auth", c.post(c.get_url("/auth/user/add"), json={"name": "root", "password": "secret"}))
    say("auth", c.post(c.get_url("/auth/role/add"), json={"name": "root"}))
    say("auth", c.post(c.get_url("/auth/user/grant"), json={"user": "root", "role": "root"}))
    say("auth", c.post(c.get_url("/auth/enable"), json={}))
    refused("auth", "nobody", lambda: c.get("a"))
    refused("auth", "wrong", lambda: c.post(c.get_url("/auth/authenticate"), json={"name": "root", "password": "no"}))
    token = c.post(c.get_url("/auth/authenticate"), json={"name": "root", "password": "secret"})["token"]
    c.session.headers["Authorization"] = token
    say("auth", c.get("a"))
    say("auth", c.post(c.get_url("/auth/disable"), json={}))


def reconnect(c: Any) -> None:
    c.put("kept", "1")
    restart()
    for _ in range(50):
        try:
            say("reconnect", c.get("kept"))
            return
        except Etcd3Exception:
            time.sleep(0.2)


def main() -> None:
    c = gateway(host=HOST, port=int(PORT), timeout=20)
    for part in (kv, txn, lease, watch, lock, maintenance, cluster, auth, reconnect):
        try:
            part(c)
        except Exception as error:
            say(part.__name__, "!broken", describe(error))


if __name__ == "__main__":
    main()
