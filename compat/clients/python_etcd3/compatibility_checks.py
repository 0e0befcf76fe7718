"""Test the entire API of python-etcd3."""

from __future__ import annotations

import io
import queue
import time
from typing import Any

import etcd3
import grpc
from etcd3 import etcdrpc
from output import HOST, PORT, refused, restart, say

WAIT_SECONDS = 20


def connect(**options: str) -> Any:
    return etcd3.client(host=HOST, port=int(PORT), timeout=20, **options)


def shown(pair: Any) -> object:
    """Return the fields to print for ``pair``, a ``(value, metadata)`` result from python-etcd3."""
    value, meta = pair
    if meta is None:
        return value
    return value, meta.key, meta.create_revision, meta.mod_revision, meta.version, bool(meta.lease_id)


def kv(client: Any) -> None:
    response = client.put("a", "1")
    say(
        "kv",
        "put",
        response.header.revision,
        response.header.cluster_id,
        response.header.member_id,
        response.header.raft_term,
    )
    say("kv", "previous", client.put("a", b"2\x00\xff", prev_kv=True).prev_kv.value)
    say("kv", "get", shown(client.get("a")), shown(client.get("missing")))
    say("kv", "serializable", shown(client.get("a", serializable=True)))
    for name in ("p/1", "p/2", "p/3", "q"):
        client.put(name, name.upper())
    say("kv", "prefix", [shown(pair) for pair in client.get_prefix("p/", sort_order="descend", sort_target="key")])
    say("kv", "keys", [shown(pair) for pair in client.get_prefix("p/", keys_only=True)])
    say("kv", "range", [shown(pair) for pair in client.get_range("p/1", "p/3", sort_order="ascend", sort_target="mod")])
    say("kv", "all", [meta.key for _, meta in client.get_all()])
    say("kv", "if not exists", client.put_if_not_exists("a", "x"), client.put_if_not_exists("new", "x"))
    say("kv", "replace", client.replace("new", "x", "y"), client.replace("new", "x", "z"))
    say(
        "kv",
        "delete",
        client.delete("q"),
        client.delete("q"),
        client.delete("new", prev_kv=True, return_response=True).deleted,
    )
    say("kv", "delete prefix", client.delete_prefix("p/").deleted)
    refused("kv", "empty key", lambda: client.put("", "1"))
    refused("kv", "large", lambda: client.put("large", b"x" * 1_600_000))
    say("kv", "header", client.get_response("a").header.revision)


def txn(client: Any) -> None:
    t = client.transactions
    client.put("t", "1")
    compares = [t.value("t") == "1", t.version("t") > 0, t.create("t") != 1, t.mod("t") < 1_000_000]
    done, responses = client.transaction(
        compare=compares, success=[t.put("t", "2"), t.get("t"), t.delete("a")], failure=[t.get("t")]
    )
    say(
        "txn",
        done,
        [response if not isinstance(response, list) else [shown(pair) for pair in response] for response in responses][
            1
        ],
    )
    done, responses = client.transaction(compare=[t.value("t") == "1"], success=[], failure=[t.get("t"), t.get("a")])
    say("txn", done, [[shown(pair) for pair in response] for response in responses])
    done, responses = client.transaction(
        compare=[],
        success=[t.txn(compare=[t.value("t") == "2"], success=[t.put("nested", "yes")], failure=[])],
        failure=[],
    )
    say("txn", "nested", done, shown(client.get("nested")))
    refused(
        "txn", "twice", lambda: client.transaction(compare=[], success=[t.put("d", "1"), t.put("d", "2")], failure=[])
    )
    refused(
        "txn", "129", lambda: client.transaction(compare=[], success=[t.get(str(n)) for n in range(129)], failure=[])
    )


def lease(client: Any) -> None:
    one = client.lease(100)
    client.put("leased", "1", lease=one)
    say("lease", one.granted_ttl, one.remaining_ttl in range(80, 101), one.keys)
    say("lease", "refresh", [response.TTL for response in one.refresh()])
    say("lease", "own id", client.lease(50, lease_id=4711).id)
    refused("lease", "same id", lambda: client.lease(50, lease_id=4711))
    one.revoke()
    say("lease", "revoked", shown(client.get("leased")), client.get_lease_info(one.id).TTL)
    refused("lease", "revoke again", one.revoke)
    refused("lease", "put without", lambda: client.put("leased", "1", lease=12345))
    client.put("short", "1", lease=client.lease(5))
    wait_until(lambda: client.get("short")[0] is None)
    say("lease", "expired")


def wait_until(condition: Any) -> None:
    end = time.monotonic() + WAIT_SECONDS
    while not condition():
        if time.monotonic() > end:
            raise SystemExit("timed out waiting for the expected result from the etcd3 client")
        time.sleep(0.05)


def event(found: Any) -> tuple[object, ...]:
    return type(found).__name__, found.key, found.value, found.create_revision, found.mod_revision, found.version


def watch(client: Any) -> None:
    start = client.get_response("x").header.revision + 1
    for value in ("1", "2"):
        client.put("w/a", value)
    client.delete("w/a")
    client.put("w/b", "other")
    events, cancel = client.watch_prefix("w/", start_revision=start, prev_kv=True)
    for _ in range(4):
        found = next(events)
        say("watch", event(found), found.prev_value)
    cancel()
    responses, cancel = client.watch_response("w/b", start_revision=start)
    response = next(responses)
    say("watch", "response", response.header.revision, [event(found) for found in response.events])
    cancel()
    revision = client.put("w/once", "now").header.revision
    say("watch", "once", event(client.watch_once("w/once", timeout=WAIT_SECONDS, start_revision=revision)))
    refused("watch", "nothing comes", lambda: client.watch_once("w/nothing", timeout=1))
    seen: queue.Queue[Any] = queue.Queue()
    watch_id = client.add_watch_callback("w/b", seen.put)
    client.put("w/b", "callback")
    say("watch", "callback", [event(found) for found in seen.get(timeout=WAIT_SECONDS).events])
    client.cancel_watch(watch_id)
    client.compact(start + 1)
    refused("watch", "compacted", lambda: next(client.watch("w/a", start_revision=start)[0]))


def lock(client: Any) -> None:
    first, second = client.lock("mutex", ttl=30), client.lock("mutex", ttl=30)
    say("lock", first.acquire(), first.is_acquired(), second.acquire(timeout=1))
    say("lock", "refresh", [response.TTL for response in first.refresh()])
    say("lock", first.release(), first.release(), second.acquire())
    say("lock", second.release())
    with client.lock("with", ttl=30) as held:
        say("lock", "with", held.is_acquired())


def maintenance(client: Any) -> None:
    status = client.status()
    say("maintenance", status.version, status.leader.name, status.raft_term, status.db_size > 0, status.raft_index > 10)
    client.compact(client.get_response("x").header.revision, physical=True)
    refused("maintenance", "compact again", lambda: client.compact(2))
    refused("maintenance", "future", lambda: client.compact(1_000_000))
    client.defragment()
    say("maintenance", "hash", client.hash() != 0)
    alarms = [(alarm.alarm_type, alarm.member_id) for alarm in client.create_alarm()]
    say("maintenance", "alarm", alarms, len(list(client.list_alarms())))
    refused("maintenance", "put when full", lambda: client.put("a", "1"))
    say("maintenance", "disarmed", len(list(client.disarm_alarm())), len(list(client.list_alarms())))


def snapshot(client: Any) -> None:
    whole = io.BytesIO()
    client.snapshot(whole)
    size = len(whole.getvalue())
    say("snapshot", "pages", size > 4096, (size - 32) % 4096, whole.getvalue()[16:20].hex())


def cluster(client: Any) -> None:
    say("cluster", [(one.id, one.name, list(one.peer_urls), list(one.client_urls)) for one in client.members])
    refused("cluster", "remove", lambda: client.remove_member(1234))
    refused("cluster", "update", lambda: client.update_member(1234, ["http://localhost:1"]))


def reconnect(client: Any) -> None:
    client.put("kept", "1")
    events, _ = client.watch("kept")
    restart()
    try:
        next(events)
    except etcd3.exceptions.ConnectionFailedError as error:
        # The message about the closed connection varies between runs, so only the status code is printed.
        say("reconnect", "watch ends:", str(error.__context__.code()) if error.__context__ else "")
    for _ in range(50):
        try:
            say("reconnect", shown(client.get("kept")))
            break
        except (etcd3.exceptions.ConnectionFailedError, grpc.RpcError):
            time.sleep(0.2)
    client.put("kept", "2")
    say("reconnect", shown(connect().get("kept")))


def auth() -> None:
    """Test authentication. The library cannot manage users and roles, so they are created with raw requests."""
    client = connect()
    stub = etcdrpc.AuthStub(client.channel)
    stub.UserAdd(etcdrpc.AuthUserAddRequest(name="root", password="secret"))
    stub.RoleAdd(etcdrpc.AuthRoleAddRequest(name="root"))
    stub.UserGrantRole(etcdrpc.AuthUserGrantRoleRequest(user="root", role="root"))
    stub.AuthEnable(etcdrpc.AuthEnableRequest())
    refused("auth", "nobody", lambda: client.get("a"))
    refused("auth", "wrong", lambda: connect(user="root", password="wrong"))
    root = connect(user="root", password="secret")
    root.put("a", "by root")
    say("auth", shown(root.get("a"))[0])  # type: ignore[index]
    etcdrpc.AuthStub(root.channel).AuthDisable(
        etcdrpc.AuthDisableRequest(), metadata=[("token", root.metadata[0][1])] if root.metadata else []
    )
    say("auth", "off", client.get("a")[0])


def main() -> None:
    client = connect()
    for part in (kv, txn, lease, watch, lock, maintenance, snapshot, cluster, reconnect):
        part(client)
    auth()


if __name__ == "__main__":
    main()
