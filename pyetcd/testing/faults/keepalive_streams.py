"""Notify clients immediately when their leases expire on a test server.

With etcd, a client learns of an expiry only from the response to its next keepalive request. This module records which
leases each keepalive stream renews, so that the test server can send that response right away.
"""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from functools import partial

from google.protobuf.message import DecodeError

from pyetcd.api.rpc.lease import KeepAliveSession
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.server.interceptors import Layer
from pyetcd.server.member_builder import MemberParts
from pyetcd.transport.http2.call_interface import Call
from pyetcd.transport.http2.grpc_method import Inbound, Start

PATH = b"/etcdserverpb.Lease/LeaseKeepAlive"


class RenewalStream:
    """Wraps a keepalive stream, and records which leases the client renews on that stream.

    When a lease expires, the test server notifies only the streams that renew the lease. Otherwise, another client
    could mistake the notification for the expiry of its own lease.
    """

    def __init__(self, session: KeepAliveSession) -> None:
        self.session = session
        self.leases: set[int] = set()
        self.half_close = session.half_close

    def message(self, body: bytes) -> None:
        with suppress(DecodeError):  # the session reports the malformed message
            self.leases.add(rpc.LeaseKeepAliveRequest.FromString(body).ID)
        self.session.message(body)


class RenewalStreams:
    """Tracks all keepalive streams of one server."""

    def __init__(self, parts: MemberParts) -> None:
        self._member = parts.member
        self._open = parts.services.leases.sessions
        self._streams: list[RenewalStream] = []
        parts.services.router.intercept(Layer.RENEWALS, (PATH,), lambda _, start: partial(self._begin, start))

    def _begin(self, start: Start, call: Call) -> Inbound:
        session = start(call)
        assert isinstance(session, KeepAliveSession)  # this is the innermost interceptor
        stream = RenewalStream(session)
        self._streams = [*self._open_streams(), stream]
        return stream

    def _open_streams(self) -> list[RenewalStream]:
        return [stream for stream in self._streams if stream.session in self._open]

    def notify_expired(self, leases: Collection[int]) -> None:
        """Send an expiry notice for each of ``leases`` on the keepalive streams that renew that lease.

        The notice is a keepalive response with a TTL of 0. etcd sends the same response when a client renews an expired
        lease.
        """
        head = self._member.header(self._member.store.revision)
        for stream in self._open_streams():
            for lease in stream.leases.intersection(leases):
                stream.leases.remove(lease)
                stream.session.call.send(head + rpc.LeaseKeepAliveResponse(ID=lease).SerializeToString())
