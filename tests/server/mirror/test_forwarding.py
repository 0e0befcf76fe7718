"""A mirror with authentication answers lease queries itself, so it must track the renewals that it forwards."""

from unittest.mock import Mock

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.server.mirror.forwarding import Forwarding


def test_forwarded_renewal_resets_the_remaining_time_at_the_mirror():
    response = rpc.LeaseKeepAliveResponse(header={"revision": 1}, ID=7, TTL=10).SerializeToString()
    guard = Mock(**{"member.auth.enabled": False, "member.header.return_value": b"", "member.now.return_value": 5})
    source = Mock(renew=lambda _lease, _is_authorized, respond: respond(response, 0, ""))
    forwarding = Forwarding(guard, source, Mock(from_thread=lambda action, *arguments: action(*arguments)))
    forwarding.stream(Mock(), b"").message(rpc.LeaseKeepAliveRequest(ID=7).SerializeToString())
    guard.member.lessor.set_remaining.assert_called_once_with(7, 10, 5)
