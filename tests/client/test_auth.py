"""Concurrent requests share one Authenticate request. The test controls when the fake member responds."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest

from pyetcd.client import AsyncClient, AuthFailed, Client, Item
from pyetcd.pb import rpc_pb2 as rpc

MANY = 100
TIMEOUT = 60
DENIED = "rpc error: code = PermissionDenied desc = etcdserver: permission denied"


class Member(grpc.GenericRpcHandler):
    """A fake member that accepts only the latest auth token. Authenticate requests block until ``open`` is set."""

    def __init__(self) -> None:
        self.logins = 0
        self.password = "secret"
        self.token = "none yet"
        self.open = threading.Event()
        self.asked = threading.Event()

    def service(self, call: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler:
        name = call.method.rsplit("/", 1)[1]
        is_known = ("token", self.token) in call.invocation_metadata
        if name == "Authenticate":
            return grpc.unary_unary_rpc_method_handler(self.log_in)
        if name == "Watch":
            return grpc.stream_stream_rpc_method_handler(watch if is_known else refuse_watch)
        return grpc.unary_unary_rpc_method_handler(answer if is_known else refuse)

    def log_in(self, request: bytes, context: grpc.ServicerContext) -> bytes:
        self.logins += 1
        self.asked.set()
        assert self.open.wait(TIMEOUT)
        if rpc.AuthenticateRequest.FromString(request).password != self.password:
            context.abort(grpc.StatusCode.INVALID_ARGUMENT, AUTH_FAILED)
        self.token = f"token {self.logins}"
        return rpc.AuthenticateResponse(token=self.token).SerializeToString()


AUTH_FAILED = "etcdserver: authentication failed, invalid user ID or password"


def answer(request: bytes, context: grpc.ServicerContext) -> bytes:
    return b""


def refuse(request: bytes, context: grpc.ServicerContext) -> bytes:
    context.abort(grpc.StatusCode.UNAUTHENTICATED, "etcdserver: invalid auth token")


def watch(requests: Iterator[bytes], context: grpc.ServicerContext) -> Iterator[bytes]:
    for number, _ in enumerate(requests):
        yield rpc.WatchResponse(created=True, watch_id=number).SerializeToString()


def refuse_watch(requests: Iterator[bytes], context: grpc.ServicerContext) -> Iterator[bytes]:
    for _ in requests:
        yield rpc.WatchResponse(created=True, canceled=True, cancel_reason=DENIED).SerializeToString()


@pytest.fixture
def member() -> Iterator[Member]:
    one = Member()
    server = grpc.server(ThreadPoolExecutor(MANY), [one])
    one.port = server.add_insecure_port("127.0.0.1:0")  # type: ignore[attr-defined]
    server.start()
    yield one
    one.open.set()
    server.stop(None).wait()


def options(member: Member, password: str = "secret") -> dict[str, object]:
    endpoint = f"127.0.0.1:{member.port}"  # type: ignore[attr-defined]
    return {"endpoints": endpoint, "user": "u", "password": password, "timeout": TIMEOUT}


def test_threads_share_one_authenticate_request_at_first_use_and_after_token_expiry(member: Member) -> None:
    with Client(**options(member)) as client, ThreadPoolExecutor(MANY) as pool:  # type: ignore[arg-type]
        for logins in (1, 2):
            begun = threading.Barrier(MANY, action=member.open.set)

            def get(_: int, begun: threading.Barrier = begun) -> Item | None:
                begun.wait(TIMEOUT)
                return client.get("a")

            assert list(pool.map(get, range(MANY))) == [None] * MANY
            assert member.logins == logins
            member.token = "another one"


def test_async_tasks_share_one_authenticate_request_at_first_use_and_after_token_expiry(member: Member) -> None:
    async def story() -> None:
        async with AsyncClient(**options(member)) as client:  # type: ignore[arg-type]
            for logins in (1, 2):
                assert await asyncio.gather(*(client.get("a") for _ in range(MANY))) == [None] * MANY
                assert member.logins == logins
                member.token = "another one"

    member.open.set()
    asyncio.run(story())


def test_client_logs_in_only_once_when_many_watches_start_with_an_expired_token(member: Member) -> None:
    async def story() -> None:
        async with AsyncClient(**options(member)) as client:  # type: ignore[arg-type]
            await client.get("a")
            member.token = "another one"
            watches = [client.watch("a") for _ in range(MANY // 2)]
            await asyncio.gather(*(each._begin() for each in watches))
            assert member.logins == 2

    member.open.set()
    asyncio.run(story())


def test_failed_login_fails_all_waiting_requests_but_not_a_later_request(
    member: Member,
) -> None:
    async def story() -> None:
        async with AsyncClient(**options(member, "later")) as client:  # type: ignore[arg-type]
            calls = [asyncio.create_task(client.get("a")) for _ in range(MANY)]
            await asyncio.to_thread(member.asked.wait, TIMEOUT)  # all requests have started by now
            member.open.set()
            answers = await asyncio.gather(*calls, return_exceptions=True)
            assert {type(each) for each in answers} == {AuthFailed}
            assert member.logins == 1
            member.password = "later"
            assert await client.get("a") is None
            assert member.logins == 2

    asyncio.run(story())


def test_canceling_one_request_does_not_cancel_the_login_that_other_requests_wait_for(member: Member) -> None:
    async def story() -> None:
        async with AsyncClient(**options(member)) as client:  # type: ignore[arg-type]
            first, *others = [asyncio.create_task(client.get("a")) for _ in range(MANY)]
            await asyncio.to_thread(member.asked.wait, TIMEOUT)
            first.cancel()
            with pytest.raises(asyncio.CancelledError):
                await first
            member.open.set()
            assert await asyncio.gather(*others) == [None] * (MANY - 1)
            assert member.logins == 1

    asyncio.run(story())


def test_closing_client_aborts_authentication_in_progress(member: Member) -> None:
    async def story() -> None:
        client = AsyncClient(**options(member))  # type: ignore[arg-type]
        call = asyncio.create_task(client.get("a"))
        await asyncio.to_thread(member.asked.wait, TIMEOUT)
        await client.close()
        with pytest.raises(Exception, match="the client is closed"):
            await call

    asyncio.run(story())
    member.asked.clear()
    client = Client(**options(member))  # type: ignore[arg-type]
    with ThreadPoolExecutor() as pool:
        call = pool.submit(client.get, "a")
        assert member.asked.wait(TIMEOUT)
        client.close()
        with pytest.raises(Exception, match="the client is closed"):
            call.result(TIMEOUT)
