"""The RPCs that the client uses, with their paths and response types."""

from __future__ import annotations

from collections.abc import Callable
from typing import Generic, NamedTuple, Protocol, TypeVar

from pyetcd.pb import rpc_pb2 as rpc

A = TypeVar("A")


class Message(Protocol):
    """The interface of a protobuf request message."""

    def SerializeToString(self) -> bytes: ...


class Method(NamedTuple, Generic[A]):
    """The description of one etcd RPC: its gRPC path and the function that parses its response.

    ``idempotent`` is true if the RPC is safe to retry. An RPC that modifies keys is not safe to retry.
    """

    path: str
    parse: Callable[[bytes], A]
    idempotent: bool = True


RANGE = Method("/etcdserverpb.KV/Range", rpc.RangeResponse.FromString)
PUT = Method("/etcdserverpb.KV/Put", rpc.PutResponse.FromString, False)
DELETE = Method("/etcdserverpb.KV/DeleteRange", rpc.DeleteRangeResponse.FromString, False)
TXN = Method("/etcdserverpb.KV/Txn", rpc.TxnResponse.FromString, False)
READ_ONLY_TXN = Method(TXN.path, TXN.parse)
WATCH = Method("/etcdserverpb.Watch/Watch", rpc.WatchResponse.FromString)
GRANT = Method("/etcdserverpb.Lease/LeaseGrant", rpc.LeaseGrantResponse.FromString)  # a duplicate lease just expires
REVOKE = Method("/etcdserverpb.Lease/LeaseRevoke", rpc.LeaseRevokeResponse.FromString)
KEEP_ALIVE = Method("/etcdserverpb.Lease/LeaseKeepAlive", rpc.LeaseKeepAliveResponse.FromString)
AUTHENTICATE = Method("/etcdserverpb.Auth/Authenticate", rpc.AuthenticateResponse.FromString)
