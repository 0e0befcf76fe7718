"""The report of a slow proposal identifies the request that waited for the proposal."""

from __future__ import annotations

from typing import Any

import pytest

from pyetcd.pb import rpc_pb2 as rpc
from tests.api.rpc.auth_setup import AuthWorld

CALLS: dict[str, Any] = {
    "KV/Put": rpc.PutRequest(key=b"k", value=b"v"),
    "KV/DeleteRange": rpc.DeleteRangeRequest(key=b"k"),
    "Lease/LeaseGrant": rpc.LeaseGrantRequest(TTL=10),
}


@pytest.mark.parametrize("method", CALLS)
def test_warning_about_a_slow_write_identifies_the_client_request(method: str) -> None:
    world, slow = AuthWorld(), list[tuple[Any, float]]()
    world.member.durations.on_slow_response = lambda proposal, seconds: slow.append((proposal.call, seconds))
    call = world.start(method, CALLS[method])
    world.world.loop.advance(2.0)
    world.settle()
    assert slow == [(call, pytest.approx(2.0))] and call.status == (0, "")
