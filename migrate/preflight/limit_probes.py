"""Measure a member's request limits, which no API reports.

Each probe is a transaction without operations whose comparisons have no key. etcd checks its limits first, and then
rejects the empty key, so a probe never reaches Raft, the store or the permission checks.
"""

from __future__ import annotations

import re

import grpc
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import TXN, ClusterClient, error_message

PROBE_SECONDS = 3.0
MAX_PROBED_OPS = 1 << 17  # Such a request is smaller than GRPC_OVERHEAD_BYTES, so it fits every size limit.
MAX_PROBED_BYTES = 64 << 20
GRPC_OVERHEAD_BYTES = 512 << 10  # etcd adds this to --max-request-bytes for gRPC's limit.
WITHIN_LIMITS, TOO_MANY = "key is not provided", "too many operations"
TOO_LARGE = re.compile(r"^grpc: received message larger than max \(\d+ vs\. (\d+)\)")


class _UnexpectedResponse(Exception):
    pass


def probe_txn_ops(member: ClusterClient, expected: int) -> int | None:
    """Return --max-txn-ops, or None if it is unknown. A correct ``expected`` value takes two requests."""

    def accepts(count: int) -> bool:
        response = _send(member, rpc.TxnRequest.FromString(b"\n\0" * count))  # Each pair is an empty comparison.
        if WITHIN_LIMITS not in response and TOO_MANY not in response:
            raise _UnexpectedResponse
        return WITHIN_LIMITS in response

    low, high = 0, min(max(expected, 1), MAX_PROBED_OPS)
    try:
        step = 1
        while accepts(high):
            if high == MAX_PROBED_OPS:
                return expected if expected >= high else None
            low, high, step = high, min(high + step, MAX_PROBED_OPS), max(2 * step, high)
        while high - low > 1:
            middle = (low + high) // 2
            low, high = (middle, high) if accepts(middle) else (low, middle)
    except _UnexpectedResponse:
        return None
    return low


def probe_request_bytes(member: ClusterClient, expected: int) -> int | None:
    """Return --max-request-bytes, or None if it is unknown. gRPC names its limit when it rejects a request."""
    size = expected
    while size <= MAX_PROBED_BYTES:
        response = _send(member, rpc.TxnRequest(compare=[rpc.Compare(value=bytes(size + GRPC_OVERHEAD_BYTES))]))
        if found := TOO_LARGE.match(response):
            limit = int(found[1]) - GRPC_OVERHEAD_BYTES
            return limit if limit > 0 else None
        if WITHIN_LIMITS not in response or size == MAX_PROBED_BYTES:
            break
        size = min(max(4 * size, 1 << 20), MAX_PROBED_BYTES)
    return None


def _send(member: ClusterClient, request: rpc.TxnRequest) -> str:
    try:
        member.without_login().call_once(TXN, request, bytes, PROBE_SECONDS)
    except grpc.RpcError as error:
        return error_message(error)
    return ""
