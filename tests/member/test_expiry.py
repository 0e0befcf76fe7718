"""A lease never expires before the renewals that have already arrived are read."""

from __future__ import annotations

import asyncio
import heapq
import socket

import uvloop

from pyetcd.member.lease_revoker import LeaseRevoker
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.lease.lessor import Lessor
from pyetcd.state.mvcc.memory_backend import MemoryBackend
from tests.member.stepped import SteppedLoop

ID, TTL = 7, 2


class SocketLoop(SteppedLoop):
    """An event loop that reads sockets between iterations, after the actions that were already due."""

    def __init__(self) -> None:
        super().__init__()
        self.sockets: list[object] = []

    def run(self) -> None:
        while self.turns or self.sockets:
            for _ in range(len(self.turns)):
                self.turns.popleft()()
            arrived, self.sockets = self.sockets, []
            for read in arrived:
                read()  # type: ignore[operator]

    def wake(self) -> None:
        """Resume after a pause. Due actions run before readable sockets."""
        while self.timers and self.timers[0][0] <= self.time:
            for action in list(heapq.heappop(self.timers)[2]):
                action()
        self.run()


class Watched:
    """A primary lessor with one lease of TTL seconds, and a record of the proposed revocations."""

    def __init__(self) -> None:
        self.loop = SocketLoop()
        self.lessor = Lessor(MemoryBackend())
        self.lessor.promote(self.loop.now(), 0.0)
        self.lessor.grant(ID, TTL, self.loop.now())
        self.revoked: list[int] = []
        self.answers: list[int | None] = []
        self.callbacks = []
        LeaseRevoker(self.lessor, self.propose, self.loop).start()

    def propose(self, field, body, request, done) -> None:
        self.revoked.append(request.ID)
        self.callbacks.append(done)

    def renew(self) -> None:
        self.answers.append(self.lessor.renew(ID, self.loop.now()))

    def stand_still(self, seconds: float) -> None:
        """Advance the clock without running timers or reading sockets."""
        self.loop.time += seconds


def test_lease_does_not_expire_if_its_renewal_arrives_while_the_server_process_is_paused() -> None:
    """The event loop may process either its timers or its sockets first."""
    for timers_first in (True, False):
        watched = Watched()
        watched.loop.advance(1.0)
        watched.stand_still(60.0)
        watched.loop.sockets.append(watched.renew)
        (watched.loop.wake if timers_first else watched.loop.run)()
        watched.loop.advance(1.0)
        assert watched.answers == [TTL] and watched.revoked == []
        watched.loop.advance(TTL)
        assert watched.revoked == [ID]


def test_lease_expires_if_no_renewal_arrived_while_the_server_process_was_paused() -> None:
    watched = Watched()
    watched.stand_still(60.0)
    watched.loop.advance(0.6)
    watched.renew()
    assert watched.revoked == [ID] and watched.answers == [0]


def test_lease_renewal_returns_a_ttl_of_zero_if_the_lease_has_just_expired() -> None:
    watched = Watched()
    watched.loop.advance(TTL + 0.25)
    watched.renew()
    assert watched.answers == [0]


def test_lease_revocation_is_proposed_again_only_after_the_first_proposal_fails() -> None:
    """A duplicate could follow a new grant of the same ID in the log, and revoke the new lease."""
    watched = Watched()
    watched.loop.advance(TTL + 6.0)
    assert watched.revoked == [ID]
    watched.callbacks[0](TimeoutError())
    watched.loop.advance(4.0)
    assert watched.revoked == [ID, ID]


def test_uvloop_reads_pending_socket_data_within_two_event_loop_iterations() -> None:
    """LeaseRevoker relies on this order when a timer fires while a socket has unread data."""
    order: list[str] = []

    async def look() -> None:
        loop = asyncio.get_running_loop()
        near, far = socket.socketpair()
        near.setblocking(False)
        done = loop.create_future()
        loop.add_reader(near, lambda: order.append("read") if near.recv(1) else None)

        def beat() -> None:
            far.send(b"x")
            loop.call_soon(loop.call_soon, lambda: (order.append("heard"), done.set_result(None)))

        loop.call_later(0.01, beat)
        await done
        loop.remove_reader(near)
        near.close()
        far.close()

    runner = uvloop.new_event_loop()
    runner.run_until_complete(look())
    runner.close()
    assert order == ["read", "heard"]


def test_remaining_ttl_of_a_long_lease_is_checkpointed_through_raft() -> None:
    """A new leader continues from the checkpoint, so a renewal must first clear the checkpoint."""
    loop, proposed = SteppedLoop(), []
    lessor = Lessor(MemoryBackend(), checkpoint_interval=300.0)
    lessor.promote(loop.now(), 0.0)
    lessor.grant(ID, 1000, loop.now())
    lessor.grant(ID + 1, 200, loop.now())

    def propose(field: str, body: bytes, request: object, done: object) -> None:
        proposed.append((field, rpc.LeaseCheckpointRequest.FromString(body)))

    LeaseRevoker(lessor, propose, loop).start()
    loop.advance(100.0)
    assert proposed == [] and not lessor.has_checkpoint(ID)
    lessor.renew(ID + 1, loop.now())
    loop.advance(201.0)
    [(field, request)] = [entry for entry in proposed if entry[0] == "lease_checkpoint"]
    [checkpoint] = request.checkpoints
    assert (field, checkpoint.ID, checkpoint.remaining_TTL) == ("lease_checkpoint", ID, 700)
    lessor.checkpoint(ID, checkpoint.remaining_TTL, loop.now())
    assert lessor.has_checkpoint(ID)
    lessor.demote()
    lessor.promote(loop.now(), 0.0)
    assert lessor.time_to_live(ID, loop.now())[1] in (699, 700)  # type: ignore[index]
