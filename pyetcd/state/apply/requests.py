"""Interfaces that both decoded protobuf requests and the results of simple_put and compare_and_put implement."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from pyetcd.pb import rpc_pb2 as rpc


class Put(Protocol):
    """A PutRequest or a SimplePut."""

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
    """A TxnRequest or a CompareAndPut."""

    @property
    def compare(self) -> Sequence[rpc.Compare]: ...

    @property
    def success(self) -> Sequence[rpc.RequestOp]: ...

    @property
    def failure(self) -> Sequence[rpc.RequestOp]: ...
