"""The events of a simulation. Each one lasts about ``seconds``, and returns the logins that it may cost a client."""

import asyncio
from math import ceil

from pyetcd.client.core.auth import SECOND_LOGIN_SECONDS
from tests.simulation.clock import Violation
from tests.simulation.python_client.transport import PING_SECONDS, PING_TIMEOUT

DRAIN_SECONDS = 7.0  # After SIGTERM, etcd refuses new calls, and waits this long for the open watches.


async def restart(world, seconds):
    """Restart all members, which extends the leases and invalidates the auth tokens."""
    endpoints, is_graceful = world.cluster.endpoints, world.random.random() < 0.5
    drain = min(seconds, DRAIN_SECONDS) if is_graceful else 0.0
    for each in endpoints:
        each.is_draining = True
    await asyncio.sleep(drain)
    for each in endpoints:
        each.stop(cleanly=is_graceful or world.random.random() < 0.7)
    await asyncio.sleep(seconds - drain)
    for each in endpoints:
        each.start()
    return 1


async def pause(world, seconds):
    for each in world.cluster.endpoints:
        each.freeze()
    await asyncio.sleep(seconds)
    for each in world.cluster.endpoints:
        each.resume()
    return 0


async def lose_responses(world, seconds):
    """Reset connections at random, in place of a response."""
    loss = world.random.choice((0.1, 0.5, 1.0))
    for each in world.connections:
        each.loss = loss
    await asyncio.sleep(seconds)
    for each in world.connections:
        each.loss = 0.0
    return await _finish_lost_logins(world.cluster.endpoints)


async def _finish_lost_logins(endpoints):
    """Wait until no member has more queued logins than clients. Return the logins that the wait may cost a client.

    A client must repeat a login whose connection was reset, and the member completes both logins.
    """
    backlog, waited = max(each.login_backlog for each in endpoints), 0
    while any(each.login_backlog > len(each.connections) * each.login_seconds for each in endpoints):
        if waited > 3 * backlog:
            raise Violation(f"the clients kept a backlog of {backlog:.0f} s of logins going for {waited} s")
        await asyncio.sleep(1)
        waited += 1
    return ceil(waited / SECOND_LOGIN_SECONDS)


async def silence_connections(world, seconds):
    """Let some connections lose all responses, or all traffic, while the other clients keep working."""
    silent = [each for each in world.connections if world.random.random() < 0.5]
    for each in silent:
        each.is_silent, each.drops_requests = True, world.random.random() < 0.7
    await asyncio.sleep(min(seconds, PING_SECONDS + PING_TIMEOUT))
    for each in silent:
        if each.is_silent:
            each.reset()
    return 0


async def change_leader(world, seconds):
    """Cut the leader off from the other members. Clients can still reach it."""
    world.cluster.network.isolate({world.cluster.leader().node.id})
    await asyncio.sleep(seconds)
    world.cluster.network.heal()
    return 0


async def kill_endpoint(world, seconds):
    endpoint = world.random.choice(world.cluster.endpoints)
    endpoint.stop(cleanly=True)
    await world.run_without(endpoint, seconds, 0.0)
    endpoint.start()
    return 1


async def freeze_endpoint(world, seconds):
    endpoint = world.random.choice(world.cluster.endpoints)
    endpoint.freeze()
    await world.run_without(endpoint, seconds, PING_SECONDS + PING_TIMEOUT)
    endpoint.resume()
    return 0


SINGLE_NODE_OUTAGES = (restart, restart, restart, pause, lose_responses, silence_connections)
CLUSTER_OUTAGES = (*SINGLE_NODE_OUTAGES, change_leader, kill_endpoint, freeze_endpoint)
