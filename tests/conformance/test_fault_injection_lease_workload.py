"""The lease workload of a fault-injection run reports no violation when the machine is too slow for short leases."""

from __future__ import annotations

from itertools import count
from types import SimpleNamespace
from typing import Any

import grpc
import pytest
from pyetcd.conformance.fault_injection.leases import workload
from pyetcd.conformance.fault_injection.leases.checker import describe_overdue
from pyetcd.conformance.fault_injection.leases.workload import LeaseWorkload
from pyetcd.conformance.fault_injection.sandbox.cluster import Cluster

from pyetcd.pb import rpc_pb2 as rpc


class LeaseNotFound(grpc.RpcError):
    def code(self) -> grpc.StatusCode:
        return grpc.StatusCode.NOT_FOUND


class OverloadedMember:
    """Leases below 8 s expire before the next request arrives, and each read finds a new term."""

    name = "a"

    def __init__(self) -> None:
        self._terms = count(1)

    def call(self, path: str, request: Any, response: Any, _seconds: float) -> Any:
        if path == "Lease/LeaseGrant":
            return rpc.LeaseGrantResponse(ID=request.TTL, TTL=request.TTL)
        if path == "KV/Range":
            return rpc.RangeResponse(header={"raft_term": next(self._terms)}, kvs=[{"key": request.key}])
        if request.lease < 8:
            raise LeaseNotFound
        return response()


def test_lease_workload_retries_with_a_longer_ttl_if_the_lease_expires_before_its_key_is_written() -> None:
    member: Any = OverloadedMember()
    assert LeaseWorkload(Cluster([], []), 1, b"").grant_with_key(member, 2) == 8


def test_lease_workload_reports_no_violation_if_repeated_elections_keep_a_lease_from_expiring(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(workload, "time", SimpleNamespace(monotonic=count().__next__, sleep=lambda seconds: None))
    member: Any = OverloadedMember()
    leases = LeaseWorkload(Cluster([], []), 1, b"")
    leases.await_expiry(member, [8])
    assert leases.calls and not describe_overdue(leases.calls)
