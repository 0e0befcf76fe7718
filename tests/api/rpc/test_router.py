"""Interceptors run in priority order, regardless of when they were registered."""

from __future__ import annotations

import itertools
from typing import Any

import pytest

from pyetcd.api.rpc.router import ServiceRouter
from pyetcd.transport.http2.grpc_method import Interceptor, Metadata, Method, Start
from tests.transport.http2.peer import ECHO, UNARY, EchoRouter, Raw, headers


class World:
    """A connection to services whose interceptors append their names to ``seen``."""

    def __init__(self) -> None:
        self.seen: list[str] = []
        self.router = ServiceRouter(EchoRouter().methods.values(), lambda: True)
        self.raw = Raw(router=self.router)
        self.streams = itertools.count(1, 2)

    def noting(self, name: str) -> Interceptor:
        def intercept(method: Method, start: Start) -> Start:
            def noted(*arguments: Any) -> Any:
                self.seen.append(name)
                return start(*arguments)

            return noted

        return intercept

    def call(self, *more: tuple[bytes, bytes], path: bytes = UNARY) -> list[str]:
        """Send a request that must get a response. Return the names of the interceptors that received the request."""
        self.seen.clear()
        stream = next(self.streams)
        self.raw.feed(self.raw.call(stream, b"hello", [*headers(path), *more]))
        assert ("data", b"\0\0\0\0\5hello") in self.raw.answers(stream)
        return list(self.seen)


@pytest.mark.parametrize("order", list(itertools.permutations((1, 2, 3))))
def test_interceptors_run_in_priority_order_regardless_of_registration_order(order: tuple[int, ...]) -> None:
    world = World()
    for place in order:
        world.router.intercept(place, [UNARY], world.noting(str(place)))
    assert world.call() == ["1", "2", "3"]


@pytest.mark.parametrize("more", [(), ((b"hasleader", b"true"),), ((b"client-api-version", b"3.7"),)])
@pytest.mark.parametrize("path", [UNARY, ECHO], ids=["unary", "stream"])
def test_new_interceptor_applies_to_a_request_even_if_the_route_is_already_cached(path: bytes, more: Any) -> None:
    """Each connection caches the routing result for its headers.

    Requests with an API version are counted separately.
    """
    world = World()
    assert [world.call(*more, path=path) for _ in range(3)] == [[], [], []]
    world.router.intercept(2, world.router.methods, world.noting("inner"))
    assert world.call(*more, path=path) == ["inner"]
    world.router.intercept(1, [path], world.noting("outer"))
    assert world.call(*more, path=path) == ["outer", "inner"]


def test_new_interceptor_replaces_an_interceptor_of_equal_priority() -> None:
    """The new interceptor runs only for the methods that it was registered for."""
    world = World()
    for name in ("before", "after"):
        world.router.intercept(1, [UNARY, b"/not.served/Here"], world.noting(name))
    assert (world.call(), world.call(path=ECHO)) == (["after"], [])


def test_invalid_api_version_error_takes_precedence_over_no_leader_error() -> None:
    router = ServiceRouter((), has_leader=lambda: False)
    method: Any = None
    wants_leader, invalid = (b"hasleader", b"true"), (b"client-api-version", b"\xff")
    assert router.admit(Metadata(b"", b"", (wants_leader,)), method) == (14, "etcdserver: no leader")
    both = Metadata(b"", b"", (wants_leader, invalid))
    assert router.admit(both, method) == (3, "etcdserver: invalid client api version")
