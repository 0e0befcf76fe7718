"""The interfaces of put requests and transaction requests.

Two kinds of objects implement these interfaces: protobuf messages, and the results of pyetcd's own faster parsers.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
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


def all_operations(r: Txn) -> Iterator[tuple[str | None, rpc.RequestOp]]:
    """Yield each operation in both branches of ``r`` and of its nested transactions, together with its kind.

    Code that applies an entry must not recurse into nested transactions, which can be thousands of levels deep.
    """
    remaining = [r]
    while remaining:
        current = remaining.pop()
        for op in (*current.success[:], *current.failure[:]):
            kind = op.WhichOneof("request")
            yield kind, op
            if kind == "request_txn":
                remaining.append(op.request_txn)
