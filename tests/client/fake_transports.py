"""Transports with a simulated clock and scripted responses, for tests of the client core."""

from __future__ import annotations

from collections.abc import Callable, Coroutine

from pyetcd.client.core.auth import Login
from pyetcd.client.core.key_codec import KeyCodec
from pyetcd.client.core.kv_operations import Store
from pyetcd.client.core.rpc_methods import Message
from pyetcd.client.core.session import Namespace, Session
from pyetcd.client.core.transport import Stream, Target, Task
from pyetcd.pb import rpc_pb2 as rpc
from tests.client.conftest import FakeTransportBase, UnstartedTask

ANSWERS = {
    "LeaseGrant": rpc.LeaseGrantResponse(ID=5, TTL=10),
    "LeaseKeepAlive": rpc.LeaseKeepAliveResponse(ID=5, TTL=0),  # a TTL of 0 means that the lease has expired
    "Txn": rpc.TxnResponse(succeeded=True, responses=[rpc.ResponseOp(response_range=rpc.RangeResponse())]),
}
Answer = Callable[[Target, str], bytes]


class Over(BaseException):
    """Raised from ``pause`` to stop a background task, as a cancellation would."""


class Member(FakeTransportBase):
    """A fake transport that responds to every request.

    ``before`` is called with the RPC name before each response, and can raise an exception. Background tasks are stored
    in ``work`` instead of being run.
    """

    def __init__(self, before: Callable[[str], None] = lambda _: None) -> None:
        self.asked: list[str] = []
        self.work: list[Coroutine[object, object, None]] = []
        self.clock = 0.0
        self.closed = False
        self.before = before
        self.answers: dict[str, Message] = dict(ANSWERS)

    async def call(self, target: Target, path: str, request: bytes) -> bytes:
        name = path.rsplit("/", 1)[1]
        self.asked.append(name)
        self.before(name)
        return self.answers[name].SerializeToString() if name in self.answers else b""

    async def open(self, target: Target, path: str, request: bytes) -> Stream:
        self.asked.append("Watch")
        return Gap()

    def start(self, work: Coroutine[object, object, None]) -> Task:
        self.work.append(work)
        return UnstartedTask(work)

    async def pause(self, seconds: float) -> None:
        if self.closed:
            raise Over
        self.clock += seconds

    def now(self) -> float:
        return self.clock

    def space(self) -> Namespace:
        return Namespace(Session(self, ["a"], None, 5.0), KeyCodec(""))


class Gap:
    """A watch stream that reports that its start revision was compacted."""

    async def read(self) -> bytes:
        return rpc.WatchResponse(canceled=True, compact_revision=40).SerializeToString()

    def cancel(self) -> None: ...


class Scripted(FakeTransportBase):
    """A fake transport with a simulated clock. A function supplies its responses."""

    def __init__(self, answer: Answer) -> None:
        self.answer = answer
        self.asked: list[tuple[str, str]] = []
        self.clock = 0.0

    async def call(self, target: Target, path: str, request: bytes) -> bytes:
        self.asked.append((target.endpoint, path.rsplit("/", 1)[1]))
        return self.answer(target, path)

    async def open(self, target: Target, path: str, request: bytes) -> Stream:
        raise NotImplementedError

    def start(self, work: Coroutine[object, object, None]) -> Task:
        raise NotImplementedError

    async def pause(self, seconds: float) -> None:
        self.clock += seconds

    def now(self) -> float:
        return self.clock


def store(answer: Answer, *endpoints: str, login: Login | None = None) -> tuple[Store, Scripted]:
    transport = Scripted(answer)
    return Store(Namespace(Session(transport, endpoints or ("a",), login, 5.0), KeyCodec(""))), transport
