"""Observing an election, on every kind of server."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from random import Random

import grpc
import pytest

from pyetcd.client import AsyncClient, Client, ClientClosed, Item
from pyetcd.client.core import pagination
from pyetcd.launch.etcd_process import EtcdProcess
from pyetcd.pb import rpc_pb2 as rpc

TIMEOUT = 60


def text(leader: Item | None) -> str | None:
    return leader.text if leader else None


def test_observer_yields_each_leader_once_and_in_order(client: Client) -> None:
    with client.observe("scheduler") as leaders:
        assert next(leaders) is None
        with client.campaign("scheduler", "node-1") as first:
            client.put("scheduler", "another key")
            assert text(next(leaders)) == "node-1"
            first.proclaim("node-1, really")
            second = client.campaign("scheduler", "node-2")
            with ThreadPoolExecutor(1) as pool:
                following = pool.submit(second.acquire)
                assert text(next(leaders)) == "node-1, really"
                while len(list(client.items("scheduler/"))) < 2:
                    pass
                first.close()
                assert text(next(leaders)) == "node-2"
                assert following.result(TIMEOUT)
        second.release()
        assert next(leaders) is None


def changes(client: Client, seed: int) -> Iterator[str | None]:
    """Add, update and remove candidates at random, and yield the result of ``leader`` after each step."""
    chance = Random(seed)
    standing: list[str] = []
    for step in range(30):
        if standing and chance.random() < 0.5:
            key = chance.choice(standing)
            if chance.random() < 0.6:
                standing.remove(key)
                client.delete(key)
            else:
                client.put(key, f"{key} in step {step}")
        else:
            standing.append(f"e/{step}")
            client.put(standing[-1], f"{standing[-1]} is new")
        yield text(client.leader("e"))


@pytest.mark.parametrize("seed", range(5))
def test_observing_an_election_yields_the_same_leaders_as_querying_it(client: Client, seed: int) -> None:
    expected: list[str | None] = [None]
    with client.observe("e") as leaders:
        reported = [text(next(leaders))]
        for leader in changes(client, seed):
            if leader != expected[-1]:
                expected.append(leader)
        reported += [text(next(leaders)) for _ in expected[1:]]
    assert reported == expected


def test_observer_stops_when_closed_by_another_thread(client: Client) -> None:
    leaders = client.observe("scheduler")
    assert next(leaders) is None
    with ThreadPoolExecutor(1) as pool:
        rest = pool.submit(list, leaders)
        leaders.close()
        assert rest.result(TIMEOUT) == []


def test_closed_election_observer_cannot_be_used_in_a_second_with_block(client: Client) -> None:
    with client.observe("a") as leaders:
        pass
    with pytest.raises(ClientClosed, match="make another one"), leaders:
        pass


def test_async_observer_yields_leaders_and_stops_when_closed(client: Client, etcd: EtcdProcess) -> None:
    async def story() -> None:
        async with AsyncClient(etcd.endpoint, prefix=client._space.names.prefix) as own:
            async with own.observe("scheduler") as leaders, asyncio.timeout(TIMEOUT):
                assert await anext(leaders) is None
                with pytest.raises(TimeoutError):
                    await asyncio.wait_for(anext(leaders), 0.05)
                async with own.campaign("scheduler", "node-1"):
                    assert text(await anext(leaders)) == "node-1"
                async for leader in leaders:
                    assert leader is None
                    break
            for held in (own.watch("a"), leaders):
                async with own.watch("b"):
                    pass
                await held.close()
                assert [each async for each in held] == []

    asyncio.run(story())


def test_observer_reads_again_if_a_compaction_interrupts_its_reload(etcd, client, monkeypatch):
    monkeypatch.setattr(pagination, "FIRST_PAGE", 1)
    next_page, compactions = pagination.RangePaginator.next_page, []

    def compact():
        compactions.append(client.put("unrelated", ""))
        with grpc.insecure_channel(etcd.endpoint) as channel:
            request = rpc.CompactionRequest(revision=compactions[-1]).SerializeToString()
            channel.unary_unary("/etcdserverpb.KV/Compact")(request, timeout=TIMEOUT)

    async def compact_between_pages(pages, **options):
        if pages.revision and len(compactions) == 1:
            compact()
        return await next_page(pages, **options)

    with client.observe("scheduler") as leaders:
        assert next(leaders) is None
        for name in "ab":
            client.put(f"scheduler/{name}", name)
        compact()
        monkeypatch.setattr(pagination.RangePaginator, "next_page", compact_between_pages)
        assert text(next(leaders)) == "a"
    assert len(compactions) == 2
