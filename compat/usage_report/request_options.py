"""List the options that a request uses. An option is an optional field such as ``prev_kv`` or ``limit``."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from pyetcd.pb import rpc_pb2 as rpc

from ..traffic_analysis.decoded_call import operations

OPERATIONS = {rpc.RangeRequest: "range", rpc.PutRequest: "put", rpc.DeleteRangeRequest: "delete", rpc.TxnRequest: "txn"}
ARGUMENTS = {"key", "value", "name", "leader", "success", "failure", "compare", "TTL", "password", "user", "role"}
"""The fields that say what a request is about. All other fields that are set count as options."""


def options_of(request: Any) -> list[str]:
    """Return the names of a request's options in alphabetical order.

    For a transaction, the list names what is compared (``compare.mod_revision``), the kinds of operations (``put``),
    and the options of those operations (``put.lease``).
    """
    if not isinstance(request, rpc.TxnRequest):
        return sorted(_fields(request))
    found = set()
    for operation in operations(request):
        if isinstance(operation, rpc.Compare):
            found.add(f"compare.{operation.WhichOneof('target_union') or 'key'}")
            found.update(["compare.range_end"] if operation.range_end else [])
        elif operation is not request:
            name = OPERATIONS[type(operation)]
            found.update([name], (f"{name}.{field}" for field in _fields(operation)))
    return sorted(found)


def _fields(request: Any) -> Iterator[str]:
    for field, _ in request.ListFields():
        if field.name not in ARGUMENTS and (field.name != "ID" or isinstance(request, rpc.LeaseGrantRequest)):
            yield field.name
