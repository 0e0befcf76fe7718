"""Every queue of a mirror is limited in bytes, and a canceled request frees its share."""

from unittest.mock import Mock

import pytest

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.server.mirror import waiting_requests
from pyetcd.server.mirror.forwarding import Forwarding
from pyetcd.server.mirror.migration_interface import MirrorControl
from pyetcd.server.mirror.write_gate import WritePolicy
from tests.server.mirror.test_write_gate import PUT, RANGE, World

LOOP = Mock(from_thread=lambda action, *arguments: action(*arguments), now=lambda: 0)


def forwarding(**source):
    return Forwarding(Mock(**{"member.auth.enabled": False, "member.header.return_value": b""}), Mock(**source), LOOP)


@pytest.mark.parametrize(("policy", "path"), [("hold", PUT), ("forward", PUT), ("forward", RANGE)])
def test_full_queue_rejects_requests_until_one_is_canceled(policy, path, monkeypatch):
    monkeypatch.setattr(waiting_requests, "MAX_BYTES", 200)
    world, message = World(), rpc.RangeRequest(key=bytes(100)).SerializeToString()
    world.fence.forwarder = forwarding(send=lambda _path, _message, respond: lambda: respond(b"", 14, "canceled"))
    world.fence.set_policy(WritePolicy(policy))
    first, second, third = (world.call(path, message) for _ in range(3))
    assert second.status is None and third.status[1] == "etcdserver: too many requests"
    first.on_cancel()
    assert world.call(path, message).status is None


def test_lease_renewed_during_the_write_pause_keeps_its_full_ttl_after_the_cutover():
    role = Mock(
        accepts_writes=False, forwarding=forwarding(renew=lambda _lease, _auth, respond: respond(b"\n\0", 0, ""))
    )
    role.parts.loop = LOOP
    control = MirrorControl(role, Mock())
    control.set_write_policy("hold")
    role.forwarding.stream(Mock(), b"").message(rpc.LeaseKeepAliveRequest(ID=1).SerializeToString())
    control.accept_writes({1: 2.0, 2: 3.0})
    role.parts.member.lessor.set_remaining.assert_called_once_with(2, 3.0, 0)
