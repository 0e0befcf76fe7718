"""Reads on a member of a multi-node cluster, whose local state can lag behind the cluster."""

from __future__ import annotations

from pyetcd.api.rpc.kv import KVService
from pyetcd.member.compactor import Compactor
from pyetcd.member.linearizable_reads import PendingReads
from pyetcd.pb import rpc_pb2 as rpc
from tests.api.rpc.recorded_call import RecordedCall
from tests.member.stepped import World

ONE_KEY = rpc.RangeRequest(key=b"k").SerializeToString()


def among_others() -> tuple[World, KVService]:
    world = World()
    world.elect()
    member = world.member
    member.reads = PendingReads(member.consensus, world.loop, 7.0)
    return world, KVService(member, Compactor(world.backend, world.loop, 0.01), 128)


def test_linearizable_single_key_read_waits_for_the_leader() -> None:
    """The single-key fast path skips the leader only for serializable reads."""
    world, kv = among_others()
    linearizable, serializable = (RecordedCall(rpc.RangeResponse) for _ in range(2))
    kv.range(linearizable, ONE_KEY)
    kv.range(serializable, rpc.RangeRequest(key=b"k", serializable=True).SerializeToString())
    assert (len(linearizable.sent), len(serializable.sent)) == (0, 1)
    world.settle()
    assert len(linearizable.sent) == 1


def test_pending_and_new_reads_fail_when_the_member_is_removed() -> None:
    """The leader would never respond, and the shutdown would wait five seconds for the in-flight requests."""
    world, kv = among_others()
    waiting, late = (RecordedCall(rpc.RangeResponse) for _ in range(2))
    kv.range(waiting, ONE_KEY)
    world.member.handle_removal()
    kv.range(late, ONE_KEY)
    assert [call.status for call in (waiting, late)] == [(14, "etcdserver: server stopped")] * 2
