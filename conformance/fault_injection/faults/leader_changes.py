"""Faults that test how leases behave when the leader changes or is overloaded."""

from __future__ import annotations

import queue
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from itertools import islice

import grpc
from pyetcd.launch.polling import poll
from pyetcd.pb import rpc_pb2

from ..leases.checker import step_down_seconds
from ..leases.client_scenarios import SHORT_TTL
from ..sandbox.node import Node
from .target_member import FaultTarget, paused, send_in_background

POLL_SECONDS, ARRIVAL_SECONDS = 0.03, 0.1
STEP_DOWN_TIMEOUTS, EXPIRY_TIMEOUTS = 5, 8
"""The longest waits, in election timeouts."""
BACKLOG_VALUES, BACKLOG_VALUE = 8, bytes(250_000)
SLOW_RATE, SLOW_SECONDS = "1mbit", 9.0
"""The backlog needs 16 s at this rate. The link stays slow for longer than etcd's request timeout of 7 s."""
BULK, BULK_END = b"bulk/", b"bulk0"
BULK_TRANSACTIONS, BULK_PUTS, BULK_WATCHERS = 16, 125, 60


def refuse_leader_connections(target: FaultTarget) -> None:
    """Test that leases do not expire early when the followers cannot connect to a leader that is still running.

    The fault refuses the followers' connections to the leader, while the leader keeps serving its clients. A follower
    may conclude that the leader's process has exited, and start an election early. A lease must still last for a full
    TTL after the last renewal that the old leader acknowledged.

    A premature expiry is easier to detect if the server command sets a long election timeout, because the old leader
    then keeps acknowledging renewals for longer.
    """
    target.cluster.wait_for_all()
    leader, leases = target.cluster.leader(), target.workload.leases
    followers, timeout = target.cluster.others(leader), target.cluster.election_seconds
    lease = leases.grant_with_key(leader, SHORT_TTL)
    with ExitStack() as stack:
        for follower in followers:
            stack.enter_context(follower.machine.refused_by(leader.machine))
        poll(
            lambda: not leases.client.renew(leader, lease, timeout=0.3 * timeout),
            STEP_DOWN_TIMEOUTS * timeout,
            POLL_SECONDS,
        )
        poll(lambda: leases.client.read(followers[0], lease) is False, EXPIRY_TIMEOUTS * timeout, POLL_SECONDS)


def pause_leader(target: FaultTarget) -> None:
    """Pause the leader's process, wait for a new leader, and revoke a lease through the new leader.

    The function then sends a renewal of that lease to the old leader, which receives the renewal after resuming.
    """
    target.cluster.wait_for_all()
    leader, leases = target.cluster.leader(), target.workload.leases
    lease = leases.grant_with_key(leader, 60)
    with paused(leader):
        leases.client.revoke(target.cluster.leader(exclude=leader), lease)
        time.sleep(step_down_seconds(target.cluster.election_seconds) + 1.0)
        renewal = send_in_background(lambda: leases.client.renew(leader, lease, timeout=2))
        time.sleep(ARRIVAL_SECONDS)
    renewal.join()


def slow_first_commit(target: FaultTarget) -> None:
    """Test that leases still expire after a new leader is slow to commit its first entry.

    The function forces an election in which the quorum includes a follower that is far behind and has a slow network
    link. Committing the first entry of the new term then takes longer than a request timeout.
    """
    cluster, leases = target.cluster, target.workload.leases
    with target.workload.suspended():
        cluster.wait_for_all()
        leader = cluster.leader()
        behind, *rest = cluster.others(leader)
        down = rest[: (len(cluster.nodes) - 1) // 2]
        behind.kill()
        try:
            for _ in range(BACKLOG_VALUES):
                leader.put(b"ballast", BACKLOG_VALUE)
            for node in down:
                node.kill()
            poll(lambda: _has_no_leader(leader), STEP_DOWN_TIMEOUTS * cluster.election_seconds, POLL_SECONDS)
            _elect_over_slow_links(target, behind, [node for node in cluster.others(behind) if node not in down])
            leases.await_expiry(leader, [leases.grant_with_key(leader, SHORT_TTL)])
        finally:
            for node in (behind, *down):
                if node.process is None:
                    node.launch()


def _elect_over_slow_links(target: FaultTarget, behind: Node, candidates: list[Node]) -> None:
    with ExitStack() as stack:
        for node in candidates:
            # a long queue would delay heartbeats and cause elections
            node.machine.limit_bandwidth(SLOW_RATE, queue="50ms")
            stack.callback(node.machine.restore_bandwidth)
        behind.launch()
        target.cluster.leader(exclude=behind)
        time.sleep(SLOW_SECONDS)


def _has_no_leader(node: Node) -> bool:
    with suppress(grpc.RpcError):
        return not node.status().leader
    return False


def busy_leader(target: FaultTarget) -> None:
    """Make the leader apply entries more slowly than a follower, and send lease requests through that follower.

    The follower then acknowledges lease grants and revocations that the leader has not applied yet.
    """
    target.cluster.wait_for_all()
    leader, client = target.cluster.leader(), target.workload.leases.client
    follower = target.cluster.others(leader)[0]
    existing = target.workload.leases.grant_with_key(follower, 60)

    def use_new_lease(use: Callable[[Node, int], object]) -> None:
        if lease := client.grant(follower, SHORT_TTL):
            use(follower, lease)
            client.revoke(follower, lease)

    def renew_revoked_lease() -> None:
        client.revoke(follower, existing)
        client.renew(follower, existing)

    probes: list[Callable[[], None]] = [
        renew_revoked_lease,
        partial(use_new_lease, client.renew),
        partial(use_new_lease, client.time_to_live),
    ]
    for number in range(BULK_TRANSACTIONS):
        puts = [rpc_pb2.RequestOp(request_put={"key": BULK + b"%d/%d" % (number, each)}) for each in range(BULK_PUTS)]
        leader.call("KV/Txn", rpc_pb2.TxnRequest(success=puts), rpc_pb2.TxnResponse)
    with _bulk_watchers(leader):
        request = rpc_pb2.DeleteRangeRequest(key=BULK, range_end=BULK_END)
        follower.call("KV/DeleteRange", request, rpc_pb2.DeleteRangeResponse)
        for probe in target.random.sample(probes, len(probes)):  # a probe that waits for the leader ends the lag
            probe()
        target.cluster.wait_for(leader)


@contextmanager
def _bulk_watchers(node: Node) -> Iterator[None]:
    """Open many watchers on a member, so that the member is slow to apply a large deletion.

    The member spends CPU time on matching each deleted key against each watcher. The watchers filter out delete events,
    so they cause no network traffic.
    """
    create = rpc_pb2.WatchRequest(create_request={"key": BULK, "range_end": BULK_END, "filters": ["NODELETE"]})
    requests: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
    call = node.channel.stream_stream("/etcdserverpb.Watch/Watch")(iter(requests.get, None), timeout=60)
    try:
        for _ in range(BULK_WATCHERS):
            requests.put(create.SerializeToString())
        list(islice(call, BULK_WATCHERS))
        yield
    finally:
        requests.put(None)
        call.cancel()
