"""Large JSON requests are parsed without blocking other clients."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Any

import pytest

from pyetcd.api.http.json_gateway.gateway import JSONGateway
from pyetcd.api.http.response_writer import Request, Response
from pyetcd.api.rpc.router import ServiceRouter
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.storage.worker_thread import SteppedWorker
from pyetcd.transport.http2.call_interface import Call
from pyetcd.transport.http2.grpc_method import Kind, Method
from pyetcd.transport.http2.send_buffer import Traffic


class Loop:
    """An event loop that runs its callbacks only when the test steps the loop."""

    def __init__(self) -> None:
        self.waiting: deque[Callable[[], object]] = deque()

    def now(self) -> float:
        return 0.0

    def soon(self, action: Callable[[], object]) -> None:
        self.waiting.append(action)

    def later(self, _seconds: float, action: Callable[[], object]) -> Callable[[], None]:
        self.waiting.append(action)
        return lambda: None

    def turn(self) -> bool:
        for _ in range(len(self.waiting)):
            self.waiting.popleft()()
        return bool(self.waiting)


class Client:
    """A client that records the response. ``pending`` is the number of bytes that the client has not read."""

    peer = "127.0.0.1:1"
    on_lost = on_drain = None
    lost = False
    pending = 0

    def __init__(self) -> None:
        self.answers: list[Any] = []

    def respond(self, response: Response) -> None:
        self.answers.append((response.code, response.body))

    def begin(self, code: int, headers: dict[str, str]) -> None:
        self.answers.append(code)

    def write(self, piece: bytes) -> None:
        self.answers.append(piece)

    def end(self, trailers: object = None) -> None:
        self.answers.append("end")

    def close_after(self) -> None: ...


class World:
    def __init__(self) -> None:
        self.loop, self.worker = Loop(), SteppedWorker()
        self.heard: list[bytes] = []
        self.has_leader = True
        self.puts = []
        methods = [
            Method(b"/etcdserverpb.KV/Put", Kind.UNARY, lambda call, body: self.puts.append(call)),
            Method(b"/etcdserverpb.KV/Range", Kind.UNARY, self._range),
            Method(b"/etcdserverpb.Lease/LeaseKeepAlive", Kind.BIDI, lambda call: KeepAlive(self, call)),
        ]
        self.gateway = JSONGateway(
            ServiceRouter(methods, lambda: True),
            max_receive=1 << 21,
            traffic=Traffic(),
            loop=self.loop,
            on_error=lambda error: None,
            submit=self.worker.submit,
            has_leader=lambda: self.has_leader,
        )

    def _range(self, call: Call, body: bytes) -> None:
        self.heard.append(body)
        call.reply(b"")

    def post(self, path: str, body: bytes) -> Client:
        client = Client()
        self.gateway(Request("POST", path, "", {}, body), client)  # type: ignore[arg-type]
        return client


class KeepAlive:
    def __init__(self, world: World, call: Call) -> None:
        self.world, self.call = world, call

    def message(self, body: bytes) -> None:
        self.world.heard.append(body)

    def half_close(self) -> None:
        self.call.finish()


def test_json_with_many_elements_is_parsed_on_a_worker_thread() -> None:
    world = World()
    client = world.post("/v3/kv/range", b'{"key":"YQ==","x":[' + b"[]," * 50_000 + b"1]}")
    while world.loop.turn():
        assert not world.heard
    assert world.worker.step() and not world.worker.jobs
    assert world.heard == [rpc.RangeRequest(key=b"a").SerializeToString()]
    assert client.answers[0][0] == 200


def test_parse_error_on_the_worker_thread_returns_400() -> None:
    world = World()
    client = world.post("/v3/kv/range", b'{"x":[' + b"[]," * 50_000 + b'1],"key":7}')
    while world.loop.turn():
        assert not client.answers
    world.worker.step()
    ((code, body),) = client.answers
    assert code == 400 and b"invalid value for bytes field key: 7" in body and not world.heard


def test_many_keepalives_in_one_http_body_are_processed_over_many_event_loop_iterations() -> None:
    world = World()
    client = world.post("/v3/lease/keepalive", b'{"ID":1}' * 20_000)
    most = before = len(world.heard)
    while world.loop.turn():
        most, before = max(most, len(world.heard) - before), len(world.heard)
    assert len(world.heard) == 20_000 and most < 1000
    assert client.answers[-1] == "end"


def test_server_pauses_lease_renewals_while_the_client_does_not_read_the_responses() -> None:
    world = World()
    Client.pending = 1 << 24
    try:
        client = world.post("/v3/lease/keepalive", b'{"ID":1}' * 20_000)
        for _ in range(100):
            world.loop.turn()
        assert not world.heard
    finally:
        Client.pending = 0
    while world.loop.turn():
        pass
    assert len(world.heard) == 20_000 and client.answers[-1] == "end"


@pytest.mark.parametrize("has_leader", [False, True])
def test_waiting_write_survives_a_half_close_only_if_there_is_a_leader(has_leader):
    world = World()
    client = world.post("/v3/kv/put", b'{"key":"YQ=="}')
    world.has_leader = has_leader
    client.on_end()
    assert [call.open for call in world.puts] == [has_leader]
