"""Determine the RPC that a test step calls and the request that the step sends.

The request may be written as text, bytes or JSON, and the RPC may be given by name or by path.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from posixpath import normpath
from urllib.parse import unquote

from google.protobuf import json_format
from google.protobuf.message import DecodeError, Message
from pyetcd.pb import rpc_pb2

from .case import Step, StepKind
from .schema import RPCS, Rpc, rpc_for
from .text_format import TextError, parse

WRITES = ("KV.Put", "KV.DeleteRange", "KV.Txn", "Lease.LeaseRevoke")
BY_PATH = {each.path: each for each in RPCS.values()}
GATEWAY_PATHS = {
    "kv/put": "KV.Put",
    "kv/txn": "KV.Txn",
    "kv/deleterange": "KV.DeleteRange",
    "kv/compaction": "KV.Compact",
    "lease/grant": "Lease.LeaseGrant",
    "lock/lock": "Lock.Lock",
    "lock/unlock": "Lock.Unlock",
    "election/campaign": "Election.Campaign",
    "election/proclaim": "Election.Proclaim",
    "election/resign": "Election.Resign",
    "cluster/member/add": "Cluster.MemberAdd",
    "cluster/member/remove": "Cluster.MemberRemove",
    "cluster/member/update": "Cluster.MemberUpdate",
    "cluster/member/promote": "Cluster.MemberPromote",
    "cluster/member/list": "Cluster.MemberList",
    "maintenance/alarm": "Maintenance.Alarm",
    "maintenance/status": "Maintenance.Status",
    "maintenance/hashkv": "Maintenance.HashKV",
    "maintenance/hash": "Maintenance.Hash",
    "maintenance/defragment": "Maintenance.Defragment",
    "maintenance/transfer-leadership": "Maintenance.MoveLeader",
    "maintenance/downgrade": "Maintenance.Downgrade",
    "auth/enable": "Auth.AuthEnable",
    "auth/disable": "Auth.AuthDisable",
    "auth/role/add": "Auth.RoleAdd",
    "auth/": "Auth.UserAdd",  # stands for all other Auth RPCs
}
"""The JSON gateway paths whose RPCs change the store or need a safety check. The first match is used."""


class _DummyVariables(dict[str, int | str]):
    """Provides a dummy value for every ``$name`` variable, so that a request can be parsed without running the case."""

    def __missing__(self, name: str) -> int:
        return 1

    def __contains__(self, name: object) -> bool:
        return True


def decode_request(step: Step) -> tuple[Rpc | None, Message | None]:
    """Return the RPC that a test step calls, and the request message that the step sends.

    The RPC is None if the step calls no recognized RPC. The request is None if it cannot be parsed.
    """
    if step.kind is StepKind.HTTP:
        return _decode_http_request(step)
    if not step.method:  # the step continues an open call
        return None, None
    rpc = BY_PATH.get(step.method) or rpc_for(step.method)
    return rpc, _request(step.request, rpc)


def _request(text: str, rpc: Rpc) -> Message | None:
    try:
        if text.startswith("raw"):
            return rpc.request.FromString(bytes.fromhex(text[3:]))
        return parse(text, rpc.request, _DummyVariables())
    except (TextError, DecodeError, ValueError):
        return None


def _decode_http_request(step: Step) -> tuple[Rpc | None, Message | None]:
    """Return the RPC and the request of an HTTP step.

    Only the URL path determines the RPC. The HTTP method and headers are ignored, because even a GET request can call
    an RPC by opening a WebSocket.
    """
    path = normpath(unquote(step.method.lower()))
    found = next((RPCS[name] for part, name in GATEWAY_PATHS.items() if part in path), None)
    if found is None:
        return None, None
    try:
        return found, json_format.Parse(step.request, found.request(), ignore_unknown_fields=True)
    except json_format.ParseError:
        return found, None


def puts_into_deleted_range(txn: rpc_pb2.TxnRequest) -> list[rpc_pb2.PutRequest]:
    """Return the puts that may follow an open-ended delete of their key, which etcd's duplicate check misses.

    etcd loses such a key in a compaction at that revision, and crashes at the next read. If the put has
    ``ignore_value`` or ``ignore_lease``, etcd crashes at once, and again at every start.
    """
    found = []
    for branch in (txn.success, txn.failure):
        starts = []
        for each in _flatten(branch):
            if each.request_delete_range.range_end == b"\0":
                starts.append(each.request_delete_range.key)
            elif each.HasField("request_put") and any(start <= each.request_put.key for start in starts):
                found.append(each.request_put)
    return found


def _flatten(operations: Iterable[rpc_pb2.RequestOp]) -> Iterator[rpc_pb2.RequestOp]:
    for each in operations:
        yield each
        yield from _flatten([*each.request_txn.success, *each.request_txn.failure])


def compare_and_swap_txn(key: bytes, revision: int, change: rpc_pb2.RequestOp) -> rpc_pb2.TxnRequest:
    """Return a compare-and-swap transaction in the form that Kubernetes sends.

    The transaction applies ``change`` only if the mod revision of ``key`` is ``revision``. A ``revision`` of 0 means
    that the key must not exist yet.
    """
    condition = rpc_pb2.Compare(target="MOD", key=key, mod_revision=revision)
    read = [rpc_pb2.RequestOp(request_range={"key": key})] if revision else []
    return rpc_pb2.TxnRequest(compare=[condition], success=[change], failure=read)
