"""The programs of the client guides. Each one handles only the errors that its guide names, and checks what it sees."""

import asyncio
from contextlib import suppress

from pyetcd.client import Compacted, LeaseLost, NotAcquired, Unavailable
from tests.simulation.clock import Violation

PREFIX = "app/"


class Holders:
    """The code that runs under one lock."""

    def __init__(self, name):
        self.name, self._running, self._token = name, [], 0

    def __call__(self, lock):
        if lock.lost.is_set() or not lock.locked():
            raise Violation(f"a block started with a lost lock on {self.name}")
        if any(not each.lost.is_set() for each in self._running):
            raise Violation(f"two holders of {self.name} overlap, and the first one's `lost` is not set")
        if lock.token <= self._token:
            raise Violation(f"the fencing token of {self.name} went from {self._token} to {lock.token}")
        self._token = lock.token
        self._running.append(lock)
        return lambda: self._running.remove(lock)

    def problem(self, written):
        return "" if any(each.locked() for each in self._running) else f"nobody holds {self.name}"


async def run_jobs(client, holders, ttl, random):
    """Run jobs in ``async with`` blocks, which a loss cancels."""
    while True:
        with suppress(LeaseLost, Unavailable):
            async with client.lock(holders.name, ttl=ttl) as lock:
                leave = holders(lock)
                try:
                    await asyncio.sleep(random.uniform(0.5, 1.6 * ttl))
                finally:
                    leave()


async def run_jobs_until_lost(client, holders, ttl, random):
    """Run jobs that check ``lost``, as a ``with`` block of the synchronous client must."""
    while True:
        with suppress(LeaseLost, Unavailable):
            await (lock := client.lock(holders.name, ttl=ttl)).acquire()
            leave = holders(lock)
            with suppress(TimeoutError):
                await asyncio.wait_for(lock.lost.wait(), random.uniform(0.5, 1.6 * ttl))
            leave()
            await lock.release()


async def campaign(client, holders, ttl):
    stopping = asyncio.Event()
    while True:
        with suppress(LeaseLost, NotAcquired, Unavailable):
            async with await client.acquire(holders.name, value="node", ttl=ttl, cancel=stopping) as term:
                leave = holders(term)
                while term.locked():
                    with suppress(TimeoutError):
                        await asyncio.wait_for(term.lost.wait(), 1)
                leave()


class Watcher:
    """Follows the keys under PREFIX. Their versions show a missing or a repeated event."""

    def __init__(self, client, compacted_revision):
        self._client, self._compacted_revision = client, compacted_revision
        self._items = {}

    async def run(self):
        while True:
            try:
                revision = await self._client.revision()
                self._items = {item.key: item async for item in self._client.items(PREFIX, revision=revision)}
                changes = await self._client.watch(PREFIX, after=revision)
            except (Compacted, Unavailable):
                continue
            try:
                async with changes:
                    async for change in changes:
                        version = self._items[change.key].version if change.key in self._items else 0
                        if change.item.version != version + 1 or change.revision <= revision:
                            raise Violation(
                                f"a watch got version {change.item.version} of {change.key} after {version}"
                            )
                        self._items[change.key], revision = change.item, change.revision
                raise Violation("a watch ended without an error")
            except Compacted:
                if self._compacted_revision() <= revision + 1:
                    raise Violation(f"a watch raised Compacted, although revision {revision + 1} exists") from None

    def problem(self, written):
        return "" if any(int(item.value) >= written for item in self._items.values()) else "a watch is behind"


class Configuration:
    def __init__(self, client):
        self._mapping = client.mapping(PREFIX, load=int)

    async def run(self):
        async with self._mapping:
            await asyncio.Event().wait()

    def problem(self, written):
        return "" if max(self._mapping.values(), default=0) >= written else "a mapping is behind"


class Instance:
    """Registers one of ``count`` instances of a service, and discovers the others."""

    def __init__(self, client, number, count, ttl):
        self._registration = client.register("web", f"10.0.0.{number}:80", ttl=ttl)
        self._instances, self._count = client.services("web"), count

    async def run(self):
        async with self._instances, self._registration:
            await asyncio.Event().wait()

    def problem(self, written):
        found = len(self._instances)
        return "" if found == self._count else f"the registry has {found} of {self._count} instances"


class Observer:
    def __init__(self, client, holders):
        self._client, self._name, self._leader = client, holders.name, None

    async def run(self):
        async with self._client.observe(self._name) as leaders:
            async for self._leader in leaders:
                pass
        raise Violation("an observation ended without an error")

    def problem(self, written):
        return "" if self._leader else "an observer sees no leader"
