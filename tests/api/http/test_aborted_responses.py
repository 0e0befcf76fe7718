"""As in Go, a handler that cannot respond closes the connection or stream, so that the client does not hang."""

from __future__ import annotations

from collections.abc import Callable, Iterator

import h2.config
import h2.connection
import h2.events
import pytest

from pyetcd.api.http.http2_request import StreamResponseWriter
from pyetcd.api.http.peer_port import PeerHandlers
from pyetcd.api.http.response_writer import HANG_UP, Done, Request, Response
from pyetcd.api.http.router import HTTPRouter
from pyetcd.base.log_interface import NO_LOG
from pyetcd.state.mvcc.store import Store
from pyetcd.transport.http2.connection import Connection
from pyetcd.transport.http2.limits import ConnectionSettings
from pyetcd.transport.http2.non_grpc_requests import MixedResolver
from tests.member.stepped import World
from tests.transport.http2.plain import PlainRouter


def fails_later(_store: Store, _revision: int) -> Iterator[None]:
    yield
    raise LookupError


def test_peer_connection_is_closed_if_an_exception_interrupts_a_hashkv_request(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The failure happens in a later event loop iteration, outside the handler of the connection."""
    world, answers = World(), list[Response]()
    monkeypatch.setattr(Store, "hash_kv_steps", fails_later)
    peer = PeerHandlers(world.member, "3.7.1", strict=True)
    peer.hash_kv(Request("GET", "/members/hashkv", body=b"0"), answers.append)
    assert answers == []
    with pytest.raises(LookupError):
        world.loop.run()
    assert answers == [HANG_UP]


def hang_up(_request: Request, done: Done) -> None:
    done(HANG_UP)


def exchange(handler: Callable[[Request, Done], None]) -> list[str]:
    """Request ``/x`` over HTTP/2, and return the types of the events that the client receives on its stream."""
    router, settings = HTTPRouter({"/x": handler}, log=NO_LOG, access_control=False), ConnectionSettings()
    resolver = MixedResolver(PlainRouter(), settings, lambda plain: StreamResponseWriter(router, plain))
    server = Connection(PlainRouter(), settings, now=0.0, resolver=resolver)
    client = h2.connection.H2Connection(h2.config.H2Configuration(header_encoding=None))
    client.initiate_connection()
    client.send_headers(
        1, [(":method", "GET"), (":scheme", "https"), (":path", "/x"), (":authority", "h")], end_stream=True
    )
    server.receive(client.data_to_send(), 0.0)
    sent = server.take_output()
    events = client.receive_data(sent if isinstance(sent, bytes) else b"".join(sent))
    return [type(event).__name__ for event in events if getattr(event, "stream_id", 0) == 1]


def test_http2_stream_is_reset_when_the_handler_aborts_without_a_response() -> None:
    assert exchange(hang_up) == ["StreamReset"]
