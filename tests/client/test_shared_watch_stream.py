"""The watches of a client share one stream without affecting each other or lease renewals."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from itertools import islice

import pytest

from pyetcd.client import AsyncClient, RequestTooLarge, TooManyRequests
from pyetcd.client.aio.transport import STARTS_PER_ITERATION
from pyetcd.client.core import watch_multiplexer
from pyetcd.client.core.session import Session
from pyetcd.launch.etcd_process import EtcdProcess
from pyetcd.testing import Etcd
from tests.client.conftest import command_of
from tests.client.test_background_resources import watchers
from tests.clusters.cluster import eventually

TIMEOUT = 60


@pytest.mark.asyncio
async def test_lease_is_renewed_beside_a_thousand_watches_with_a_limit_of_two_streams(tmp_path):
    with EtcdProcess(command_of("pyetcd"), tmp_path, ["--max-concurrent-streams=2"]) as server:
        async with AsyncClient(server.endpoint, timeout=TIMEOUT) as client:
            watches = await asyncio.gather(*(client.watch("a") for _ in range(1000)))
            await (await client.lease(600)).renew()
            revision = await client.put("a", "1")
            assert {(await anext(each)).revision for each in watches} == {revision}


@pytest.mark.asyncio
async def test_concurrent_watches_get_their_own_events_although_some_are_canceled_while_opening(etcd, monkeypatch):
    monkeypatch.setattr("pyetcd.client.aio.transport.STARTS_PER_ITERATION", 20)
    async with AsyncClient(etcd.endpoint, prefix="concurrent/", timeout=TIMEOUT) as client:
        opening = [asyncio.ensure_future(client.watch(f"{number}/")) for number in range(20)]
        await asyncio.sleep(0)
        for each in opening[::2]:
            each.cancel()
        for number in range(1, 20, 2):
            watch = await opening[number]
            await client.put(f"{number}/", "")
            assert (await watch.next(TIMEOUT)).key == f"{number}/"


def test_unread_watch_has_a_bounded_backlog_and_misses_nothing(client, monkeypatch):
    monkeypatch.setattr(watch_multiplexer, "MAX_UNREAD_BYTES", 1000)
    with client.watch("a") as slow, client.watch("a") as fast:
        revisions = []
        for _ in range(30):
            revisions.append(client.put("a", "x" * 500))
            assert next(fast).revision == revisions[-1]
        assert slow._watching._stream.unread_bytes < 5000
        assert [change.revision for change in islice(slow, 30)] == revisions


@pytest.mark.parametrize("method", ["Watch", ""])
def test_refused_watch_on_an_open_stream_fails_and_the_other_watch_resumes(method):
    with Etcd() as server:
        client = server.client(timeout=TIMEOUT)
        changes = client.watch("a")
        server.faults.refuse(TooManyRequests(), method)
        with pytest.raises(TooManyRequests):
            client.watch("b")
        revision = client.put("a", "1")
        assert next(changes).revision == revision
        eventually(lambda: watchers(server) == 1)


def test_oversized_watch_fails_without_reconnecting_an_idle_or_a_large_watch():
    with Etcd() as server:
        client, large_key = server.client(timeout=TIMEOUT), "k" * 600_000
        idle, large = client.watch("a"), client.watch(large_key)
        with pytest.raises(RequestTooLarge):
            client.watch("k" * 3_000_000)
        for watch, key in ((idle, "a"), (large, large_key)):
            revision = client.put(key, "")
            assert watch.next(TIMEOUT).revision == revision
            assert watch._watching._connections == 1


@pytest.mark.asyncio
async def test_refused_async_watch_raises_the_error_of_the_server():
    with Etcd() as server:
        async with server.async_client(timeout=TIMEOUT) as client:
            for _ in range(30):
                server.faults.refuse(TooManyRequests(), "Watch")
                with pytest.raises(TooManyRequests):
                    await client.watch("a")


def test_generator_that_holds_a_watch_is_finalized_while_another_thread_uses_the_stream():
    def follow(client):
        with client.watch("a") as changes:
            yield changes

    with Etcd() as server, ThreadPoolExecutor(1) as pool:
        client = server.client(timeout=TIMEOUT)
        generator = follow(client)
        changes = next(generator)
        with client._space.session.transport._watches.guard:
            pool.submit(generator.close).result(TIMEOUT)
        assert list(changes) == []
        eventually(lambda: watchers(server) == 0)


@pytest.mark.asyncio
async def test_mappings_that_are_opened_with_gather_follow_their_own_prefixes(etcd):
    async with AsyncClient(etcd.endpoint, prefix="gathered/", timeout=TIMEOUT) as client:
        first, second = await asyncio.gather(client.mapping("a/"), client.mapping("b/"))
        await client.put("b/key", "1")
        assert await second.wait_for(lambda: second == {"key": "1"}, TIMEOUT)
        assert first == {}


@pytest.mark.asyncio
@pytest.mark.parametrize("method", ["watch", "mapping", "observe"])
async def test_lease_renewal_overtakes_a_burst_of_new_watches(method, monkeypatch):
    started, send = [], Session._send_with_retries

    def record(session, *arguments, **options):
        if session is client._space.session:
            started.append(asyncio.current_task())
        return send(session, *arguments, **options)

    with Etcd() as server:
        async with server.async_client(timeout=TIMEOUT) as client:
            lease = await client.lease(600)
            monkeypatch.setattr(Session, "_send_with_retries", record)
            burst = asyncio.gather(*(getattr(client, method)("a") for _ in range(20)))
            renewal = asyncio.create_task(lease.renew())
            await asyncio.gather(burst, renewal)
            assert started.index(renewal) == STARTS_PER_ITERATION


@pytest.mark.asyncio
@pytest.mark.parametrize("is_async", [False, True])
async def test_changes_that_have_arrived_are_returned_with_a_timeout_of_zero(is_async):
    async def result(value):
        return await value if is_async else value

    with Etcd() as server:
        client = server.async_client(timeout=TIMEOUT) if is_async else server.client(timeout=TIMEOUT)
        changes, marker = await result(client.watch("a")), await result(client.watch("b"))
        for _ in range(2):
            revisions = [await result(client.put("a", "")) for _ in range(20)]
            for _ in range(2):  # The second marker is behind all changes in the shared stream.
                await result(client.put("b", ""))
                await result(marker.next(TIMEOUT))
            assert [(await result(changes.next(0))).revision for _ in revisions] == revisions
            with pytest.raises(TimeoutError):
                await result(changes.next(0))
        await result(client.close())
