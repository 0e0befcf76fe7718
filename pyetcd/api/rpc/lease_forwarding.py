"""Forwards lease requests that only the leader can answer (docs/protocol/lease.md#leases-on-followers)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from pyetcd.errors import EtcdError
from pyetcd.member.member import Member
from pyetcd.member.peer_interface import Reply
from pyetcd.pb import lease_pb2 as leases
from pyetcd.pb import rpc_pb2 as rpc

HTTP_OK: Final = 200


class LeaseForwarder:
    """Lets a follower renew and query leases by forwarding the requests to the leader.

    Each method returns a function that cancels the request, or None if the request cannot be canceled.
    """

    def __init__(self, member: Member) -> None:
        self._member = member

    def renew(self, id: int, done: Callable[[int | EtcdError], object]) -> Callable[[], None] | None:
        """Renew a lease. ``done`` receives its TTL in seconds, 0 if the lease does not exist, or an error."""

        def answered(response: Reply | EtcdError) -> None:
            if isinstance(response, EtcdError):
                done(response)
            else:
                done(rpc.LeaseKeepAliveResponse.FromString(response.body).TTL if response.status == HTTP_OK else 0)

        return self._member.peers.post_to_leader(
            "/leases", rpc.LeaseKeepAliveRequest(ID=id).SerializeToString(), answered
        )

    def time_to_live(
        self, request: rpc.LeaseTimeToLiveRequest, done: Callable[[rpc.LeaseTimeToLiveResponse | EtcdError], object]
    ) -> Callable[[], None] | None:
        """Request the TTL of a lease. ``done`` receives the response without its header, or an error."""

        def answered(response: Reply | EtcdError) -> None:
            if isinstance(response, EtcdError):
                done(response)
                return
            found = rpc.LeaseTimeToLiveResponse(ID=request.ID, TTL=-1)
            if response.status == HTTP_OK:
                found = leases.LeaseInternalResponse.FromString(response.body).LeaseTimeToLiveResponse
                found.ClearField("header")
            done(found)

        internal_request = leases.LeaseInternalRequest(LeaseTimeToLiveRequest=request)
        return self._member.peers.post_to_leader("/leases/internal", internal_request.SerializeToString(), answered)
