"""Test the entire API of aetcd."""

from __future__ import annotations

import asyncio
import io
from typing import Any

import aetcd
from aetcd import rpc
from output import HOST, PORT, describe, refused_async, restart, say

WAIT_SECONDS = 20


def client(**options: str) -> Any:
    return aetcd.Client(host=HOST, port=int(PORT), timeout=20, **options)


def shown(kv: Any) -> object:
    if kv is None:
        return None
    return kv.key, kv.value, kv.create_revision, kv.mod_revision, kv.version, bool(kv.lease)


def event(found: Any) -> object:
    return str(found.kind), shown(found.kv), shown(found.prev_kv)


async def kv(c: Any) -> None:
    put = await c.put(b"a", b"1")
    say("kv", "put", put.header.revision, put.header.cluster_id, put.header.member_id)
    say("kv", "previous", shown((await c.put(b"a", b"2\x00\xff", prev_kv=True)).prev_kv))
    say(
        "kv",
        "get",
        shown(await c.get(b"a")),
        shown(await c.get(b"missing")),
        shown(await c.get(b"a", serializable=True)),
    )
    for name in (b"p/1", b"p/2", b"p/3", b"q"):
        await c.put(name, name.upper())
    say("kv", "prefix", [shown(one) for one in await c.get_prefix(b"p/", sort_order="descend", sort_target="key")])
    say("kv", "keys", [shown(one) for one in await c.get_prefix(b"p/", keys_only=True)])
    limited = await c.get_range(b"p/1", b"p/9", sort_order="ascend", sort_target="mod")
    say("kv", "range", [shown(one) for one in limited], limited.more, limited.count)
    say("kv", "all", [one.key for one in await c.get_all()])
    say("kv", "replace", await c.replace(b"q", b"Q", b"R"), await c.replace(b"q", b"Q", b"S"))
    say("kv", "delete", shown((await c.delete(b"q", prev_kv=True)).prev_kv), await c.delete(b"q") is None)
    deleted = await c.delete_prefix(b"p/", prev_kv=True)
    say("kv", "delete prefix", deleted.deleted, [shown(one) for one in deleted])
    await refused_async("kv", "large", c.put(b"large", b"x" * 1_600_000))


async def txn(c: Any) -> None:
    t = c.transactions
    await c.put(b"t", b"1")
    done, responses = await c.transaction(
        compare=[t.value(b"t") == b"1", t.version(b"t") > 0, t.create(b"t") != 1, t.mod(b"t") < 1_000_000],
        success=[t.put(b"t", b"2"), t.get(b"t"), t.delete(b"a")],
        failure=[t.get(b"t")],
    )
    say("txn", done, len(responses), [shown(one) for _, one in [(0, kv) for kv in await c.get_range(b"t", b"u")]])
    done, responses = await c.transaction(compare=[t.value(b"t") == b"1"], success=[], failure=[t.put(b"t", b"3")])
    say("txn", done, shown(await c.get(b"t")))
    twice = [t.put(b"d", b"1"), t.put(b"d", b"2")]
    await refused_async("txn", "twice", c.transaction(compare=[], success=twice, failure=[]))


async def lease(c: Any) -> None:
    one = await c.lease(100)
    await c.put(b"leased", b"1", lease=one)
    say("lease", await one.granted_ttl(), await one.remaining_ttl() in range(80, 101), list(await one.keys()))
    say("lease", "refresh", (await one.refresh()).TTL)
    say("lease", "own id", (await c.lease(50, lease_id=4711)).id)
    await refused_async("lease", "same id", c.lease(50, lease_id=4711))
    await one.revoke()
    say("lease", "revoked", shown(await c.get(b"leased")), (await c.get_lease_info(one.id)).TTL)
    await refused_async("lease", "revoke again", one.revoke())
    await c.put(b"short", b"1", lease=await c.lease(1))
    async with asyncio.timeout(WAIT_SECONDS):
        while await c.get(b"short"):
            await asyncio.sleep(0.05)
    say("lease", "expired")


async def watch(c: Any) -> None:
    start = (await c.put(b"x", b"")).header.revision + 1
    for value in (b"1", b"2"):
        await c.put(b"w/a", value)
    await c.delete(b"w/a")
    await c.put(b"w/b", b"other")
    stream = await c.watch_prefix(b"w/", start_revision=start, prev_kv=True)
    count = 0
    async for found in stream:
        say("watch", event(found))
        count += 1
        if count == 4:
            await stream.cancel()
    found = await c.watch_once(b"w/a", start_revision=start, kind=aetcd.rtypes.EventKind.DELETE, timeout=WAIT_SECONDS)
    say("watch", "only deletes", event(found))
    waiting = asyncio.create_task(c.watch_once(b"w/live", timeout=WAIT_SECONDS))
    await asyncio.sleep(0.5)
    await c.put(b"w/live", b"now")
    say("watch", "live", event(await waiting))
    await refused_async("watch", "nothing comes", c.watch_once(b"w/nothing", timeout=1))
    await c.compact(start + 1)
    await refused_async("watch", "compacted", c.watch_once(b"w/a", start_revision=start, timeout=WAIT_SECONDS))


async def lock(c: Any) -> None:
    first, second = c.lock(b"mutex", ttl=30), c.lock(b"mutex", ttl=30)
    say("lock", await first.acquire(), await first.is_acquired(), await second.acquire(timeout=1))
    waiting = asyncio.create_task(second.acquire(timeout=WAIT_SECONDS))
    await asyncio.sleep(0.3)
    say("lock", await first.release(), await waiting, await first.is_acquired(), await second.is_acquired())
    say("lock", await second.release())


async def maintenance(c: Any) -> None:
    status = await c.status()
    say("maintenance", status.version, status.leader.name, status.raft_term, status.db_size > 0)
    await refused_async("maintenance", "compact again", c.compact(2))
    await refused_async("maintenance", "future", c.compact(1_000_000))
    await c.defragment()
    say("maintenance", "hash", await c.hash() != 0)
    say("maintenance", "alarm", [(one.alarm_type, one.member_id) for one in await c.create_alarm()])
    await refused_async("maintenance", "put when full", c.put(b"a", b"1"))
    await c.disarm_alarm()
    say("maintenance", "disarmed", [one.alarm_type async for one in c.list_alarms()])


async def snapshot(c: Any) -> None:
    whole = io.BytesIO()
    await c.snapshot(whole)
    say("snapshot", len(whole.getvalue()) > 4096, (len(whole.getvalue()) - 32) % 4096)


async def cluster(c: Any) -> None:
    say("cluster", [(one.id, one.name, list(one.peer_urls), list(one.client_urls)) async for one in c.members()])
    await refused_async("cluster", "remove", c.remove_member(1234))


async def reconnect(c: Any) -> None:
    await c.put(b"kept", b"1")
    await asyncio.to_thread(restart)
    for _ in range(50):
        try:
            say("reconnect", shown(await c.get(b"kept")))
            return
        except aetcd.exceptions.ClientError:
            await asyncio.sleep(0.2)


async def auth(c: Any) -> None:
    """Test authentication.

    The aetcd library has no API for users and roles, so the test creates them through the library's gRPC stubs.
    """
    auth_stub = rpc.AuthStub(c.channel)
    await auth_stub.UserAdd(rpc.AuthUserAddRequest(name="root", password="secret"))
    await auth_stub.RoleAdd(rpc.AuthRoleAddRequest(name="root"))
    await auth_stub.UserGrantRole(rpc.AuthUserGrantRoleRequest(user="root", role="root"))
    await auth_stub.AuthEnable(rpc.AuthEnableRequest())
    await refused_async("auth", "nobody", c.get(b"a"))
    await refused_async("auth", "wrong", client(username="root", password="wrong").connect())
    async with client(username="root", password="secret") as root:
        await root.put(b"a", b"by root")
        say("auth", shown(await root.get(b"a")))


async def main() -> None:
    async with client() as c:
        for part in (kv, txn, lease, watch, lock, maintenance, snapshot, cluster, reconnect, auth):
            try:
                await part(c)
            except Exception as error:
                say(part.__name__, "!broken", describe(error))


if __name__ == "__main__":
    asyncio.run(main())
