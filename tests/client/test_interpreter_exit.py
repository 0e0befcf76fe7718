"""Closing resources from ``__del__`` while the interpreter is finalizing, when no other thread runs."""

import subprocess
import sys

import pytest

from pyetcd.client import Client

PROGRAM = """
import asyncio, os, signal, sys
from functools import partial
from pyetcd.client import AsyncClient, Client
from pyetcd.client.core import leases

leases.REVOKE_TIMEOUT = 60

class Owner:
    def __init__(self, *closers):
        self.closers = closers

    def __del__(self, write=os.write, is_finalizing=sys.is_finalizing):
        for close in self.closers:
            close()
        write(1, b"closed" if is_finalizing() else b"too early")
"""
SYNC = """
client = Client(sys.argv[1], timeout=60)
lease, expired = client.lease(600), client.lease(600)
expired._grant._expires_at = 0.0
client.put("leased", "", lease=lease)
lease.keep_alive()
resources = [expired, lease, client.acquire("job", ttl=600), client.register("web", "a:1", ttl=600)]
resources += [client.watch("a"), client.mapping("a"), client.observe("job"), client]
owner = Owner(*(each.close for each in resources))
"""
ASYNC = """
loop = asyncio.new_event_loop()
client = AsyncClient(sys.argv[1], timeout=60)
async def open_all():
    return [await client.lease(600), await client.acquire("job", ttl=600), await client.mapping("a"), client]
async def close_all(resources):
    for each in resources:
        await each.close()
owner = Owner(partial(loop.run_until_complete, close_all(loop.run_until_complete(open_all()))))
"""


def exit_output(program, server):
    command = [sys.executable, "-c", PROGRAM + program, server.endpoint, str(server.pid)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr
    return done.stdout or done.stderr


def test_closing_at_exit_revokes_live_leases_and_does_not_hang(own_etcd):
    assert exit_output(SYNC, own_etcd) == "closed"
    with Client(own_etcd.endpoint) as client:
        assert client.count() == 0


@pytest.mark.parametrize(
    "program",
    [SYNC + "os.kill(int(sys.argv[2]), signal.SIGKILL)", SYNC + "client.close()", ASYNC],
    ids=["dead server", "closed client", "asyncio"],
)
def test_closing_at_exit_does_not_hang_if_no_request_can_succeed(own_etcd, program):
    assert exit_output(program, own_etcd) == "closed"
