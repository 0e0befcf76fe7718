"""The interfaces of put requests and transaction requests.

Two kinds of objects implement these interfaces: protobuf messages, and the results of pyetcd's own faster parsers.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from pyetcd.pb import rpc_pb2 as rpc


class Put(Protocol):
    """A put request: either a protobuf PutRequest or a SimplePut from the fast-path parser."""

    @property
    def key(self) -> bytes: ...

    @property
    def value(self) -> bytes: ...

    @property
    def lease(self) -> int: ...

    @property
    def prev_kv(self) -> bool: ...

    @property
    def ignore_value(self) -> bool: ...

    @property
    def ignore_lease(self) -> bool: ...


class Txn(Protocol):
    """A transaction request: either a protobuf TxnRequest or a CompareAndPut from the fast-path parser."""

    @property
    def compare(self) -> Sequence[rpc.Compare]: ...

    @property
    def success(self) -> Sequence[rpc.RequestOp]: ...

    @property
    def failure(self) -> Sequence[rpc.RequestOp]: ...
