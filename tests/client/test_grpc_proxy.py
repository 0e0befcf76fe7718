"""Behavior that ``etcd grpc-proxy`` changes. The tests that use the ``etcd`` fixture also run through the proxy."""

import pytest

from pyetcd.client import AsyncClient, Client, LeaseLost, OutcomeUnknown, Timeout
from pyetcd.testing import Etcd
from tests.migrate.source_clusters import GrpcProxy

TIMEOUT = 60


@pytest.fixture(scope="module")
def server():
    with Etcd() as running:
        yield running


@pytest.fixture(scope="module")
def proxy(server, tmp_path_factory):
    with GrpcProxy(server.url, tmp_path_factory.mktemp("proxy")) as running:
        yield running.endpoint


def test_write_that_times_out_behind_the_proxy_has_an_unknown_outcome(server, proxy):
    server.faults.refuse(Timeout(), "Put")
    with Client(proxy, timeout=TIMEOUT) as client, pytest.raises(OutcomeUnknown):
        client.put("a", "1")


@pytest.mark.asyncio
async def test_renewal_through_the_proxy_succeeds_unless_the_lease_was_revoked(proxy):
    with Client(proxy, timeout=TIMEOUT) as blocking:
        blocking.lease(60).renew()
    async with AsyncClient(proxy, timeout=TIMEOUT) as client:
        await (await client.lease(60)).renew()
        revoked = await client.lease(60)
        await revoked.close()
        with pytest.raises(LeaseLost):
            await revoked.renew()
