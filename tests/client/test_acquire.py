"""``client.acquire`` returns one acquisition, which means the same to every thread and task."""

import asyncio
import inspect
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from random import Random

import pytest

from pyetcd.client import AsyncClient, Client, LeaseLost, LockAcquisition, NotAcquired, NotHeld, Unavailable, put
from pyetcd.client.core.rpc_methods import REVOKE
from pyetcd.client.core.session import Session
from pyetcd.testing import Etcd
from tests.client.conftest import TIMEOUT
from tests.clusters.cluster import eventually
from tests.upstream_tools import require_tool

pytestmark = pytest.mark.filterwarnings("error::RuntimeWarning")


@pytest.fixture
def server():
    with Etcd() as running:
        yield running


def passes(client, acquisition):
    return client.txn().when(acquisition.held()).then(put("result", "")).commit().succeeded


def test_released_acquisition_keeps_its_token_and_cannot_affect_its_successor(client):
    with client.acquire("job", value="one") as first:
        token = first.token
        assert client.leader("job").text == "one" and passes(client, first)
        first.proclaim("two")
        assert client.leader("job").text == "two" and not client.lock("job").acquire(blocking=False)
    with client.acquire("job", wait=0) as second:
        first.release()
        assert first.token == token < second.token and passes(client, second)
        assert not (passes(client, first) or first.locked() or first.lost.is_set())
    with pytest.raises(NotHeld), first:
        pass
    with pytest.raises(LeaseLost):
        first.proclaim("three")


@pytest.mark.usefixtures("frequent_renewals")
def test_lost_acquisition_cannot_be_entered_but_is_released_without_an_error(server):
    client = server.client()
    acquisition = client.acquire("job")
    client.delete_prefix("job/")
    assert acquisition.lost.wait(TIMEOUT)
    with pytest.raises(LeaseLost), acquisition:
        pass
    acquisition.release()


def test_release_during_an_outage_ends_the_guard_at_once_and_deletes_the_key_afterward(server, monkeypatch):
    call, recovered = Session.call, threading.Event()

    def revoke_late(session, method, *arguments, **options):
        if method is REVOKE and not (options.get("background") and recovered.wait(TIMEOUT)):
            raise Unavailable("no server responds")
        return call(session, method, *arguments, **options)

    monkeypatch.setattr(Session, "call", revoke_late)
    client = server.client()
    acquisition = client.acquire("job", ttl=3600)
    acquisition.release()
    assert client.count("job/") == 1 and not passes(client, acquisition)
    recovered.set()
    eventually(lambda: client.count("job/") == 0)


def test_standby_writes_nothing_while_it_waits_and_leaves_no_key_when_it_is_canceled(server, monkeypatch):
    class AfterManyPolls(threading.Event):
        def is_set(self):
            revisions.append(client.revision())
            return len(revisions) > 20

    monkeypatch.setattr("pyetcd.client.core.lock_queue.CANCEL_POLL_SECONDS", 0.001)
    client, revisions = server.client(), []
    with client.acquire("job") as leader:
        with pytest.raises(NotAcquired, match="canceled"):
            client.acquire("job", cancel=AfterManyPolls())
        assert revisions[-1] == leader.token + 1 and client.count("job/") == 1


@pytest.mark.asyncio
@pytest.mark.parametrize("requests", [1, 2, 3])
async def test_cancellation_during_any_request_leaves_no_key(server, monkeypatch, requests):
    call, sent = Session.call, []

    async def cancel_after_sending(*arguments, **options):
        sent.append(response := await call(*arguments, **options))
        if len(sent) == requests:
            task.cancel()
            await asyncio.sleep(0)
        return response

    async with server.async_client() as client:
        monkeypatch.setattr(Session, "call", cancel_after_sending)
        with pytest.raises(asyncio.CancelledError):
            await (task := asyncio.create_task(client.acquire("job")))
        assert await client.count("job/") == 0


@pytest.mark.asyncio
async def test_async_acquisition_is_entered_with_or_without_await(server):
    async with server.async_client() as client:
        async with client.acquire("job") as first:
            await first.proclaim("me")
            assert (await client.leader("job")).text == "me"
        async with await asyncio.wait_for(client.acquire("job", wait=0), TIMEOUT) as second:
            assert second.token > first.token
        assert await client.count("job/") == 0


def test_acquisition_and_etcdctl_lock_exclude_each_other(etcd):
    command = require_tool("etcdctl"), f"--endpoints={etcd.endpoint}", "lock", "--ttl=600", "with-etcdctl"
    with Client(etcd.endpoint) as client, ThreadPoolExecutor(1) as pool:
        first = client.acquire("with-etcdctl")
        with subprocess.Popen(command, stdout=subprocess.PIPE) as other:
            try:
                printed = pool.submit(other.stdout.readline)
                eventually(lambda: client.count("with-etcdctl/") == 2)
                assert passes(client, first) and not printed.done()
                first.release()
                assert printed.result(TIMEOUT).startswith(b"with-etcdctl/")
                with pytest.raises(NotAcquired):
                    client.acquire("with-etcdctl", wait=0.01)
            finally:
                other.terminate()
        assert client.acquire("with-etcdctl", wait=TIMEOUT).token > first.token


class Handovers:
    """Takes random steps with both clients. ``holder`` is the only acquisition whose guard may succeed."""

    def __init__(self, random, client, async_client):
        self.random, self.client, self.async_client = random, client, async_client
        self.holder, self.tokens, self.guards = None, {}, {}

    async def anywhere(self, function):
        """Call ``function`` in a pool thread, in a new task or in this task, and await its result in another task."""

        async def call():
            return function()

        result = await self.random.choice([call, lambda: asyncio.to_thread(function), lambda: asyncio.shield(call())])()
        return await asyncio.create_task(result) if inspect.isawaitable(result) else result

    def record(self, acquisition):
        assert self.holder is None and acquisition.token > max(self.tokens.values(), default=0)
        self.holder, self.tokens[acquisition] = acquisition, acquisition.token
        self.guards[acquisition] = acquisition.held()

    async def acquire(self):
        client, wait = self.random.choice([self.client, self.async_client]), self.random.choice([0, 0.005])
        with suppress(NotAcquired):
            self.record(await self.anywhere(lambda: client.acquire("job", wait=wait)))
        assert self.holder is not None

    async def cancel(self):
        task = asyncio.create_task(self.async_client.acquire("job"))
        await asyncio.sleep(self.random.random() / 200)
        task.cancel()
        with suppress(asyncio.CancelledError):
            self.record(await task)

    async def lose(self):
        lost, self.holder = self.holder, None
        self.client.delete_prefix("job/")
        if lost is not None and self.random.random() < 0.2:
            assert lost.lost.wait(TIMEOUT) if isinstance(lost, LockAcquisition) else await lost.lost.wait()

    async def release(self):
        chosen = self.random.choice([*self.tokens][-3:])
        await asyncio.gather(self.anywhere(chosen.release), self.anywhere(chosen.release))
        self.holder = None if chosen is self.holder else self.holder

    async def check(self):
        assert self.client.count("job/") == (self.holder is not None)
        for each, token in [*self.tokens.items()][-4:]:
            seen = await self.anywhere(lambda each=each: (each.token, passes(self.client, each)))
            assert seen == (token, each is self.holder)
            assert self.client.txn().when(self.guards[each]).commit().succeeded == (each is self.holder)


@pytest.mark.asyncio
@pytest.mark.usefixtures("frequent_renewals")
@pytest.mark.parametrize("seed", range(4))
async def test_no_stale_guard_succeeds_in_generated_handovers_between_threads_and_tasks(server, seed):
    async with AsyncClient(server.endpoint) as async_client:
        run = Handovers(Random(seed), server.client(), async_client)
        steps = [run.acquire, run.acquire, run.cancel, run.lose, run.release, run.release]
        for step in [run.acquire, *run.random.choices(steps, k=60)]:
            await step()
            await run.check()
        assert len(run.tokens) > 3
