"""A fault that tests whether a former leader serves a stale read when it receives delayed Raft messages.

For a linearizable read, a follower sends a ReadIndex request to the leader. Before the leader responds, it asks its
followers to confirm that it is still the leader. The fault has these steps:

1. A follower sends a ReadIndex request to the leader, and later retries the request.
2. The fault delays two of the follower's messages: the retry, and the confirmation for the original request.
3. The fault pauses the leader until another member is elected, and writes a key through the new leader.
4. The former leader resumes, and receives a client read and the two delayed messages.

A faulty server accepts the old confirmation as a confirmation for the retry. That server then assumes that it is still
the leader, and serves a stale read that lacks the write from step 3.
"""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from ..guarantees import LINEARIZABLE, Violated
from ..sandbox.network import Machine
from ..sandbox.node import Node
from .partitions import both_ways, cut_links
from .target_member import FaultTarget, paused, send_in_background

ARRIVAL_SECONDS = 0.1
READ_INDEX_RETRY_SECONDS = 0.55


def pause_with_late_messages(target: FaultTarget) -> None:
    with target.workload.suspended(), ExitStack() as links:
        target.cluster.wait_for_all()
        leader = target.cluster.leader()
        target.workload.leases.revoke_all(leader)
        follower, *rest = target.random.sample(target.cluster.others(leader), len(target.others))
        _delay_read_index_retry(leader, follower, links)
        with paused(leader):
            links.enter_context(cut_links(both_ways(leader, rest)))
            written = target.cluster.leader(exclude=leader).put(b"after-the-pause")
        if (read := _read_as_messages_arrive(leader, follower)) < written:
            raise Violated(
                LINEARIZABLE,
                f"member {leader.name} served a read at revision {read} after revision {written} was acknowledged",
            )


def _delay_read_index_retry(leader: Node, follower: Node, links: ExitStack) -> None:
    """Make ``follower`` retry a ReadIndex request, and delay two of its messages to ``leader``.

    The original request makes the leader send a heartbeat. The delayed messages are:

    - The follower's response to that heartbeat, which confirms that ``leader`` is still the leader.
    - The retried ReadIndex request.

    The messages are delivered when the caller closes the ExitStack ``links`` or restores the network link.
    """
    with cut_links([(leader, follower)], Machine.delay_packets_to):
        send_in_background(follower.get)
        time.sleep(ARRIVAL_SECONDS)
        links.enter_context(cut_links([(follower, leader)], Machine.delay_packets_to))
        time.sleep(READ_INDEX_RETRY_SECONDS)


def _read_as_messages_arrive(leader: Node, follower: Node) -> int:
    """Send a read to the former leader, and then let the follower's delayed Raft messages reach that member.

    ``leader`` is the former leader, which another member has already replaced. Return the revision at which the read
    was served. Raises grpc.RpcError if the read fails or times out.
    """
    with ThreadPoolExecutor(1) as pool:
        read = pool.submit(leader.get, timeout=1)
        time.sleep(ARRIVAL_SECONDS)
        follower.machine.restore_link_to(leader.machine)
        return read.result().header.revision
