"""A fast path for transaction branches that consist of plain puts, each with a key, a value and an optional lease.

Such branches are typical of bulk loads and conditional writes. Reading protobuf fields is the main cost of the general
path, which visits each operation three times. This path visits each operation once.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from pyetcd.errors import LeaseNotFound
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.apply.kv import KVApplier
from pyetcd.state.mvcc.bulk_insert import PutRow
from pyetcd.state.mvcc.store import WriteTxn

MIN_OPERATIONS: Final = 8
"""The minimum number of puts for which inserting all keys in one step is tried."""


def plain_puts(operations: Sequence[rpc.RequestOp]) -> list[PutRow]:
    """Return the key, value and lease of each operation if all of them are plain puts, and otherwise an empty list.

    A plain put has a key, and does not set ``prev_kv``, ``ignore_value`` or ``ignore_lease``.
    """
    rows: list[PutRow] = []
    for op in operations[:]:
        put = op.request_put
        key = put.key  # The key is empty for any other kind of operation.
        if not key or put.prev_kv or put.ignore_value or put.ignore_lease:
            return []
        rows.append((key, put.value, put.lease))
    return rows


def put_all(applier: KVApplier, txn: WriteTxn, rows: list[PutRow]) -> None:
    """Write all ``rows`` to the transaction ``txn``, and update the keys' leases and the metrics.

    If a lease does not exist, raise LeaseNotFound and change nothing.
    """
    lessor, size = applier.lessor, 0
    for key, value, lease in rows:
        if lease and lease not in lessor:
            raise LeaseNotFound
        size += len(key) + len(value)
    if len(rows) >= MIN_OPERATIONS:
        txn.put_all(rows)
    else:
        for key, value, lease in rows:
            txn.put(key, value, lease)
    applier.operations.add_transaction(puts=len(rows), put_bytes=size)
    for key, _, lease in rows:
        if lease != lessor.lease_of_key(key):
            applier.attach(key, lease)
