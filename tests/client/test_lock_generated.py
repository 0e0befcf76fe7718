"""Generated programs on shared lock objects never have a second holder, a leaked lock or a deadlock."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from random import Random

import pytest

from pyetcd.client import LeaseLost
from pyetcd.testing import Etcd
from tests.client.test_lock_ownership import TIMEOUT, WAYS
from tests.clusters.cluster import eventually

TTL = 3600  # a leaked lock must not expire during the test


class Holders(list):
    """The tokens of the current holders. ``highest`` is the highest token that any holder has had."""

    highest = 0


def key_of(lock):
    return lock._locking.holder.key


@contextmanager
def exclusive(lock, holders):
    token = lock.token
    assert token > holders.highest
    holders.highest = token
    holders.append(token)
    try:
        assert lock.locked() and holders == [token]
        yield
        assert lock.locked() and holders == [lock.token]
    finally:
        holders.remove(token)


async def run_task(random, client, lock, holders):
    def wrap(awaitable):
        return random.choice(WAYS)(awaitable)

    async def work(held=lock):
        with exclusive(held, holders):
            await client.get("a")

    async def acquire_and_release():
        assert await wrap(lock.acquire())
        await work()
        await wrap(lock.release())

    async def block():
        async with await wrap(lock) if random.random() < 0.5 else lock:
            await work()
            for _ in range(random.randrange(3)):
                await wrap(lock.release())
                if random.random() < 0.5:
                    for _ in range(random.randrange(8)):  # lets another task acquire the lock before the block ends
                        await client.get("a")
                    return
                await wrap(lock.acquire())
                await work()

    async def lock_from_helper():
        async def helper():
            return await client.lock("job", ttl=TTL)

        async with await wrap(helper()) as held:
            await work(held)

    async def canceled_block():
        async def hold():
            async with lock:
                await work()

        task = asyncio.create_task(hold())
        for _ in range(random.randrange(8)):
            await client.get("a")
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task

    async def loss():
        await wrap(lock.acquire())
        await work()
        token, lost = lock.token, lock.lost
        await client.delete(key_of(lock))
        await lost.wait()
        for _ in range(random.randrange(8)):  # lets another task acquire the lock
            await client.get("a")
        assert (lock.token, lock.locked()) == (token, False)
        if random.random() < 0.5:
            await acquire_and_release()
        else:
            with pytest.RaisesGroup(LeaseLost, allow_unwrapped=True, flatten_subgroups=True):
                await wrap(lock.release())

    for step in random.choices(
        [acquire_and_release, block, lock_from_helper, canceled_block, loss], [2, 3, 1, 2, 2], k=6
    ):
        await step()


def run_thread(random, client, lock, holders, pool):
    def call(method):
        return pool.submit(method).result() if random.random() < 0.5 else method()

    def work():
        with exclusive(lock, holders):
            client.get("a")

    for _ in range(2):
        with lock:
            work()
            call(lock.release)
            client.get("a")
            if random.random() < 0.5:
                assert call(lock.acquire)
                work()
        assert call(lock.acquire)
        work()
        if random.random() < 0.5:
            lost = lock.lost
            client.delete(key_of(lock))
            assert lost.wait(TIMEOUT) and call(lock.acquire)
            work()
        call(lock.release)


@pytest.mark.asyncio
@pytest.mark.filterwarnings("ignore:this lock object is acquired again")
@pytest.mark.usefixtures("long_timeouts", "frequent_renewals")
@pytest.mark.parametrize("seed", range(8))
async def test_generated_threads_and_tasks_hold_the_lock_one_at_a_time_and_release_it(seed):
    holders = Holders()
    with Etcd() as server, ThreadPoolExecutor(2) as pool:
        blocking = server.client(timeout=TIMEOUT)
        async with server.async_client(timeout=TIMEOUT) as client, asyncio.timeout(2 * TIMEOUT):
            for_tasks, for_threads = (each.lock("job", ttl=TTL, wait=TIMEOUT) for each in (client, blocking))
            randoms = [Random(f"{seed}/{number}") for number in range(5)]
            await asyncio.gather(
                *(run_task(each, client, for_tasks, holders) for each in randoms[:3]),
                *(asyncio.to_thread(run_thread, each, blocking, for_threads, holders, pool) for each in randoms[3:]),
            )
            assert not for_tasks.locked() and not for_threads.locked()
            await asyncio.to_thread(eventually, lambda: blocking.count("job/") == 0)
