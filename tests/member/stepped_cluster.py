"""Three real members on stepped loops, with a network, disks and a clock that the test controls."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from functools import partial
from itertools import count
from random import Random
from typing import Any

from pyetcd.api.http.peer_port import PeerHandlers
from pyetcd.api.http.response_writer import Request, Response
from pyetcd.api.rpc.lease import LeaseService
from pyetcd.consensus.raft import bootstrap_entries
from pyetcd.member.compactor import Compactor
from pyetcd.member.constructor_arguments import Limits, MemberCallbacks, State
from pyetcd.member.member import Member
from pyetcd.member.peer_interface import NoPeers, OnPeerResponse, Reply
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.server.peers.leader_requests import FINAL
from pyetcd.state.mvcc.memory_backend import MemoryBackend
from pyetcd.state.watch.hub import WatchHub
from tests.api.rpc.recorded_call import RecordedCall
from tests.consensus.raft.extension import ClusterEngine
from tests.member.stepped import SteppedLoop, SteppedWal, ignore
from tests.simulation.machine import load_machine

TICK = 0.1
IDS = (1, 2, 3)
MEMBERS = [(id, json.dumps({"id": id, "peerURLs": [f"http://{id}"]}).encode()) for id in IDS]


class Node(NoPeers):
    """One member, and its connection to the other members.

    - ``is_paused`` stops the entire process. Messages wait in ``inbox``, as they would in a socket.
    - ``is_stalled`` stops only the WAL writes.
    """

    def __init__(self, id: int, cluster: SteppedCluster) -> None:
        self.cluster = cluster
        self.loop, self.wal = SteppedLoop(), SteppedWal()
        self.is_paused = self.is_stalled = False
        self.inbox: list[tuple[float, bytes]] = []  # (arrival time, message)
        self.lines: list[str] = []
        backend = MemoryBackend()
        machine = load_machine(backend)
        machine.membership.single_voter_only = False
        log: Any = self
        self.member = Member(
            State(machine, backend, WatchHub(machine.store), Compactor(backend, self.loop, 0.01)),
            ClusterEngine.bootstrap(id, bootstrap_entries(MEMBERS), chance=Random(id).randrange),
            self.wal,
            self.loop,
            count(id << 48),
            Limits(),
            MemberCallbacks(crash=_crash, committed=ignore, disk_failed=ignore, raft_log=log),
        )
        self.leases = LeaseService(self.member)
        self.peer_port = PeerHandlers(self.member, "3.7.1", strict=True)
        self.member.leadership.start_expiry()
        self.member.start(self)

    def info(self, text: str) -> None:
        self.lines.append(text)

    warn = info

    def step(self) -> bool:
        """Read the arrived messages, run one loop iteration and complete one write.

        Return whether there was any work.
        """
        if self.is_paused:
            return False
        arrived = [message for time, message in self.inbox if time <= self.loop.time]
        self.inbox = [each for each in self.inbox if each[0] > self.loop.time]
        for message in arrived:
            self.member.receive(message)
        turns = len(self.loop.turns)
        for _ in range(turns):
            self.loop.turns.popleft()()
        writes = bool(self.wal.waiting) and not self.is_stalled
        if writes:
            self.wal.complete()
        return bool(arrived or turns or writes)

    # -- member.peers.PeerAccess ------------------------------------------------------------------------------------

    def send(self, messages: list[tuple[int, bytes]]) -> None:
        cluster = self.cluster
        for to, message in messages:
            cluster.sent.append(message)
            if cluster.connects(self.member.id, to) and message[1] not in cluster.lost:
                cluster.nodes[to].inbox.append((self.loop.time + cluster.delay, message))

    def post_to_leader(
        self, path: str, body: bytes, answered: OnPeerResponse, headers: Mapping[str, str] | None = None
    ) -> None:
        """Retry at every tick until a leader has given a final response."""

        def retry() -> None:
            self.loop.later(TICK, partial(self.post_to_leader, path, body, answered))

        def responded(response: Response) -> None:
            if response.code in FINAL:
                self.loop.soon(partial(answered, Reply(response.code, response.body)))
            else:
                retry()

        leader = self.cluster.nodes.get(self.member.leader)
        if leader is None or leader.is_paused or not self.cluster.connects(self.member.id, leader.member.id):
            retry()
        else:
            leader.loop.soon(partial(leader.serve_peer, path, body, responded))

    def serve_peer(self, path: str, body: bytes, done: Callable[[Response], object]) -> None:
        handler = {"/leases": self.peer_port.renew, "/leases/internal": self.peer_port.time_to_live}[path]
        handler(Request("POST", path, body=body), done)

    # -- client requests, which do not step the cluster -------------------------------------------------------------

    def propose(self, field: str, request: Any) -> list[Any]:
        results: list[Any] = []
        self.member.propose(field, request.SerializeToString(), request, results.append)
        return results

    def grant(self, id: int, ttl: int) -> list[Any]:
        return self.propose("lease_grant", rpc.LeaseGrantRequest(ID=id, TTL=ttl))

    def renew(self, *ids: int) -> RecordedCall:
        """Open a keep-alive stream and send one request for each lease."""
        call: Any = RecordedCall(rpc.LeaseKeepAliveResponse)
        session = self.leases.keep_alive(call)
        for id in ids:
            session.message(rpc.LeaseKeepAliveRequest(ID=id).SerializeToString())
        return call

    def time_to_live(self, id: int) -> RecordedCall:
        call: Any = RecordedCall(rpc.LeaseTimeToLiveResponse)
        self.leases.time_to_live(call, rpc.LeaseTimeToLiveRequest(ID=id).SerializeToString())
        return call


class SteppedCluster:
    """Members 1, 2 and 3. Member 1 is the leader, unless ``elect`` is false.

    - ``isolated`` has the IDs of the members that neither send nor receive messages.
    - ``lost`` has the types of the Raft messages that are dropped.
    - ``delay`` is the number of seconds that each Raft message takes to arrive.
    """

    def __init__(self, *, elect: bool = True) -> None:
        self.isolated: set[int] = set()
        self.lost: set[int] = set()
        self.delay = 0.0
        self.sent: list[bytes] = []
        self.nodes = {id: Node(id, self) for id in IDS}
        self.first, self.second, self.third = self.nodes.values()
        self.settle()
        if elect:
            self.first.member.engine.campaign()
            self.run(TICK)
            assert self.first.member.leadership.is_primary

    @property
    def time(self) -> float:
        return self.first.loop.time

    def connects(self, sender: int, receiver: int) -> bool:
        return sender == receiver or not {sender, receiver} & self.isolated

    def step(self) -> bool:
        return sum(node.step() for node in self.nodes.values()) > 0

    def settle(self) -> None:
        """Finish all work that does not require the clock to advance."""
        while self.step():
            pass

    def run(self, seconds: float) -> None:
        """Advance the clock, one heartbeat interval at a time."""
        for _ in range(round(seconds / TICK)):
            self.settle()
            for node in self.nodes.values():
                if node.is_paused:
                    node.loop.time += TICK
                else:
                    node.loop.advance(TICK)
                    node.member.tick()
            self.settle()

    def run_until(self, condition: Callable[[], object]) -> None:
        for _ in range(600):
            if condition():
                return
            self.run(TICK)
        raise AssertionError("the condition is still false after 60 simulated seconds")

    def successor(self) -> Node:
        """Wait until member 2 or 3 is the primary, and return that member."""
        others = (self.second, self.third)
        self.run_until(lambda: any(node.member.leadership.is_primary for node in others))
        return next(node for node in others if node.member.leadership.is_primary)

    def grant(self, id: int, ttl: int) -> None:
        """Grant a lease at member 1, and let one heartbeat interval pass."""
        self.first.grant(id, ttl)
        self.run(TICK)
        assert all(id in node.member.lessor for node in self.nodes.values())


def ttls(call: RecordedCall) -> list[int]:
    return [response.TTL for response in call.sent]


def _crash(error: BaseException) -> None:
    raise error
