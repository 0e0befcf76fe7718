"""Adapt read requests to kine, a server that implements the Kubernetes subset of etcd's API on an SQL database."""

from __future__ import annotations

from pyetcd.pb import rpc_pb2 as rpc

END_OF_KEYS = "\U0010ffff".encode() * 2
"""An upper bound for all keys. Some kine versions take the usual ``range_end`` of a zero byte literally.

The bound must be valid UTF-8, because PostgreSQL stores keys as text.
"""
HEALTH_KEY = b"/registry/health"
"""A key that kine creates in every database."""
COMPACT_KEY, STORED_COMPACT_KEY = b"compact_rev_key", b"compact_rev_key_apiserver"
"""The key in which the API server records compactions, and the name under which kine stores that key.

kine keeps its own bookkeeping in an empty row with the first name, and it lists both rows under that name.
"""


def is_kine(status: rpc.StatusResponse) -> bool:
    """Return whether a Status response comes from kine, which reports no cluster ID, member ID or Raft term."""
    return not (status.header.cluster_id or status.header.member_id or status.raftTerm)


def adapt_range(request: rpc.RangeRequest) -> rpc.RangeRequest:
    """Adapt a RangeRequest for kine, an etcd-compatible server that stores its data in a SQL database.

    kine responds to the adapted request as etcd would respond to the original request.
    """
    adapted = rpc.RangeRequest.FromString(request.SerializeToString())
    adapted.serializable = False
    if request.key == b"\0" and not request.range_end:  # For a missing key, kine's revision can be out of date.
        adapted.key = HEALTH_KEY
    if request.range_end == b"\0":
        adapted.range_end = END_OF_KEYS
    if request.range_end and request.key == COMPACT_KEY + b"\0":
        adapted.key = STORED_COMPACT_KEY + b"\0"
    if request.range_end and request.limit == 1:  # The first row may be the row that ``clean_range`` removes.
        adapted.limit = 2
    return adapted


def clean_range(body: bytes) -> bytes:
    """Remove the key ``compact_rev_key`` from an encoded RangeResponse.

    That key is internal to kine, an etcd-compatible server. etcd would not return the key.
    """
    if COMPACT_KEY not in body:
        return body
    response = rpc.RangeResponse.FromString(body)
    for index, kv in enumerate(response.kvs):
        if kv.key == COMPACT_KEY and not (kv.value or kv.version):
            del response.kvs[index]
            response.count -= 1
            break
    return response.SerializeToString()
