"""The CPU time of both Python clients, against upstream etcd. The peer is aetcd, which also uses grpcio.

A workload is a coroutine function that gets a client and an Input. It leaves the server ready for another run.
"""

import asyncio
import gc
import importlib
import subprocess
import sys
import time
from contextlib import AsyncExitStack
from functools import cache, partial
from inspect import isawaitable
from itertools import islice
from typing import NamedTuple

from pyetcd.client import AsyncClient, Client, get, put, version
from tests.bench.interfaces.data import fill
from tests.bench.interfaces.job import OURS, job
from tests.servers import UPSTREAM_ETCD, Server
from tests.upstream_tools import TOOLS_DIRECTORY

AETCD, PREFIX, TASKS = "1.0.0", b"app/", 50
SERVER_FLAGS = ("--unsafe-no-fsync", "--heartbeat-interval=10", "--election-timeout=100")


class Input(NamedTuple):
    pairs: list[tuple[bytes, bytes]]
    revision: int
    """The revision before the pairs were written."""
    size: int
    """The number of bytes in all keys and values."""


@cache
def aetcd():
    folder = TOOLS_DIRECTORY.with_name(f"aetcd-{AETCD}")
    if not folder.exists():
        install = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", f"--target={folder}"]
        subprocess.run([*install, f"aetcd=={AETCD}"], check=True)
    sys.path.append(str(folder))
    return importlib.import_module("aetcd")


@cache
def runner():
    """All runs share an event loop, because grpcio can finish a call after its channel is closed."""
    return asyncio.Runner()


async def result(value):
    """Let one workload serve both synchronous and asynchronous clients."""
    return await value if isawaitable(value) else value


async def enter(stack, resource):
    if hasattr(resource, "__aenter__"):
        return await stack.enter_async_context(resource)
    return stack.enter_context(resource)


async def measure(connect, workload, given):
    async with AsyncExitStack() as stack:
        client = await enter(stack, connect())
        await result(client.get(b"connect"))
        gc.collect()
        started = time.process_time()
        await workload(client, given)
        return time.process_time() - started


def client_job(kind, feature, usual_size, unit, workload, peer=None):
    @job(f"`{kind.__name__}`, {feature}", usual_size, unit)
    def prepare(folder, size):
        with Server(UPSTREAM_ETCD, folder, SERVER_FLAGS) as etcd:
            pairs, revision = fill(etcd.endpoint, PREFIX.decode(), size)
            given = Input(pairs, revision, sum(len(key) + len(value) for key, value in pairs))
            runs = {OURS: (partial(kind, etcd.endpoint, timeout=60), workload, given)}
            if peer:
                runs["aetcd"] = (partial(aetcd().Client, etcd.host, etcd.client_port, timeout=60), peer, given)
            yield {name: lambda run=run: runner().run(measure(*run)) for name, run in runs.items()}

    return prepare


def both(*arguments):
    return client_job(AsyncClient, *arguments), client_job(Client, *arguments)


async def puts(client, given):
    for key, value in given.pairs:
        assert await result(client.put(key, value))


async def gets(client, given):
    for key, value in given.pairs:
        assert (await result(client.get(key))).value == value


def from_tasks(workload):
    async def run(client, given):
        await asyncio.gather(*(workload(client, given._replace(pairs=given.pairs[n::TASKS])) for n in range(TASKS)))

    return run


async def lists(client, given):
    """Read each key and value of five lists."""
    size = 0
    for _ in range(5):
        if isinstance(client, AsyncClient):
            async for item in client.items(PREFIX):
                size += len(item.key) + len(item.value)
        else:
            for item in client.items(PREFIX) if isinstance(client, Client) else await client.get_prefix(PREFIX):
                size += len(item.key) + len(item.value)
    assert size == 5 * given.size


async def transactions(client, given):
    for key, value in given.pairs:
        assert await result(client.txn().when(version(key) > 0).then(put(key, value)).otherwise(get(key)).commit())


async def aetcd_transactions(client, given):
    make = client.transactions
    for key, value in given.pairs:
        assert (await client.transaction([make.version(key) > 0], [make.put(key, value)], [make.get(key)]))[0]


async def watch(client, given):
    changes, size = client.watch(PREFIX, after=given.revision), 0
    if isinstance(client, Client):
        size = sum(len(change.key) + len(change.value) for change in islice(changes, len(given.pairs)))
    else:
        for _ in given.pairs:
            change = await anext(changes)
            size += len(change.key) + len(change.value)
    assert size == given.size


async def aetcd_watch(client, given):
    events, size = aiter(await client.watch_prefix(PREFIX, start_revision=given.revision + 1)), 0
    for _ in given.pairs:
        event = await anext(events)
        size += len(event.kv.key) + len(event.kv.value)
    assert size == given.size


async def leases(client, given):
    for key, value in given.pairs:
        lease = await result(client.lease(60))
        await result(client.put(key, value, lease=lease))
        await result(lease.renew())
        await result(lease.close())


async def aetcd_leases(client, given):
    for key, value in given.pairs:
        lease = await client.lease(60)
        await client.put(key, value, lease=lease)
        await lease.refresh()
        await lease.revoke()


async def locks(client, given):
    for key, _ in given.pairs:
        async with AsyncExitStack() as stack:
            await enter(stack, client.lock(b"lock/" + key))


async def elections(client, given):
    async with AsyncExitStack() as outer:
        leaders = await enter(outer, client.observe("scheduler"))
        for key, _ in given.pairs:
            async with AsyncExitStack() as stack:
                await enter(stack, client.campaign("scheduler", key))
                while True:
                    leader = next(leaders) if isinstance(client, Client) else await anext(leaders)
                    if leader and leader.value == key:
                        break


async def mapping(client, given):
    """Load all keys, and then follow single updates of a fiftieth of them."""
    async with AsyncExitStack() as stack:
        cache = await enter(stack, client.mapping(PREFIX, load=bytes))
        for key, _ in given.pairs[::50]:
            name = key.removeprefix(PREFIX).decode()
            value = cache[name] + b"!"
            await result(client.put(key, value))
            assert await result(cache.wait_for(lambda: cache[name] == value, timeout=60))  # noqa: B023


async def services(client, given):
    """Keep all instances registered at once, each with its own lease."""
    async with AsyncExitStack() as stack:
        instances = await enter(stack, client.services("web"))
        for number in range(len(given.pairs)):
            await enter(stack, client.register("web", f"web-{number}:80", ttl=60))
        assert await result(instances.wait_for(lambda: len(instances) == len(given.pairs), timeout=60))


async_put, sync_put = both("put", 30, "puts", puts, puts)
async_get, sync_get = both("get", 30, "gets", gets, gets)
many_puts = client_job(AsyncClient, f"put from {TASKS} tasks", 150, "puts", from_tasks(puts), from_tasks(puts))
many_gets = client_job(AsyncClient, f"get from {TASKS} tasks", 150, "gets", from_tasks(gets), from_tasks(gets))
async_list, sync_list = both("list", 1000, "keys", lists, lists)
async_txn, sync_txn = both("transaction", 25, "transactions", transactions, aetcd_transactions)
async_watch, sync_watch = both("watch", 1000, "changes", watch, aetcd_watch)
async_lease, sync_lease = both("lease", 6, "leases", leases, aetcd_leases)
async_lock, sync_lock = both("lock", 6, "locks", locks, locks)
async_election, sync_election = both("election", 10, "terms", elections)
async_mapping, sync_mapping = both("mapping", 2000, "keys", mapping)
async_services, sync_services = both("service discovery", 30, "instances", services)
