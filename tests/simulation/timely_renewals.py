"""The rule that a lease survives if it is renewed in time while the leader is stable, even if round trips are slow."""

from __future__ import annotations

from functools import partial

from pyetcd.state.auth.store import ROOT
from tests.model import Put

SLOW_SECONDS = 0.3
TTL = 4
ROUNDS, WRITES_PER_ROUND = 5, 6  # A round lasts a third of the TTL.


def check_timely_renewals(world, client, ids, slow_part):
    """Grant the leases ``ids`` in a cluster without faults, and renew them on one stream as the Go client does.

    ``slow_part`` is "disk" or "network". The check ends without a result if the cluster is not stable.
    """
    history, leases, stream, queries = world.history, [], None, []
    client.user = ROOT
    for id in ids:
        client.grant(id, TTL, then=partial(leases.append, id))
    world.run(0.5)
    stable = _leadership(world)
    if not stable or not all(id in node.member.lessor for node in world.nodes.values() for id in leases):
        return
    if slow_part == "network":
        world.network.delay = SLOW_SECONDS
    for node in world.nodes.values() if slow_part == "disk" else ():
        world.set_latency(node, SLOW_SECONDS)
    history.leases.leader_may_lag = True
    for round in range(ROUNDS):
        for id in leases:
            if stream is not None and stream.open:
                stream.renew(id)
            else:
                stream = client.keep(id)
            queries += [client.time_to_live(id)] if round == 1 else []
        for _ in range(WRITES_PER_ROUND):
            client.ask(Put(b"w", b"%f" % world.clock.time))  # keeps the disks busy
            world.run(TTL / 3 / WRITES_PER_ROUND)
        if stream is None or _leadership(world) != stable:
            return
        if lost := [id for id in leases if id not in history.model.leases and not history.leases.is_released(id)]:
            world.report(f"leases {lost} expired although they were renewed in time")
        # A checkpoint or a revocation costs a renewal further round trips, as it does in etcd.
        is_plain = not client.node.checkpoint_interval and not any(map(history.leases.is_released, leases))
        if is_plain and stream.open and stream.unanswered and world.clock.time - stream.unanswered[0][1] > TTL + 1:
            world.report(f"the renewal of lease {stream.unanswered[0][0]} was not answered within its TTL")
    if any(query.open for query in queries):
        world.report("a LeaseTimeToLive request was not answered although the leader was stable")


def _leadership(world):
    """Return a value that changes with each election, restart and membership change, or None during such an event."""
    nodes, leader = world.nodes.values(), world.leader()
    if leader and all(
        node.methods
        and not node.is_stopping
        and node.member.leader == leader.id
        and not node.member.availability.failure
        for node in nodes
    ):
        return [(node.loop, node.member.engine.term, node.member.leaders_seen, node.applied_change) for node in nodes]
    return None
