"""Parses transactions that are nested too deeply for the default limit of protobuf's C parser.

The default limit is 100 levels of messages, which is 50 levels of transactions. etcd accepts 10,000 levels of messages.
The C parser's limit can be disabled, but a deeply nested request could then overflow the stack and crash the process.
This module therefore measures the nesting depth without recursion, and disables the limit only if the depth is at most
MAX_DEPTH.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, TypeVar

from google.protobuf.message import DecodeError, Message

from pyetcd.pb.rpc_pb2 import StatusRequest
from pyetcd.pb.varint import WIRE_BYTES, WIRE_FIXED32, WIRE_FIXED64, WIRE_VARINT, checked_varint

_allow_deep: Callable[[bool], None] | None
try:
    from google._upb._message import SetAllowOversizeProtos as _allow_deep
except ImportError:  # other protobuf implementations keep their own limit
    _allow_deep = None

M = TypeVar("M", bound=Message)

MAX_DEPTH: Final = 5000  # the number of nested transactions that fit in etcd's limit of 10,000 messages
MAX_OPS: Final = 50_000  # the maximum number of operations to scan
_BRANCHES: Final = (2, 3)  # TxnRequest.success, failure
_NESTED: Final = 4  # RequestOp.request_txn
_COMPARE: Final = 1  # TxnRequest.compare
_FLAT: Final = (1, 2, 3)  # RequestOp.request_range, request_put, request_delete_range
_SHALLOW_BYTES: Final = 200  # a shorter message cannot contain more than 100 levels of groups


def depth(transaction: bytes) -> int:
    """Return the nesting depth of an encoded TxnRequest, or MAX_DEPTH + 1 if the depth exceeds MAX_DEPTH.

    Raises DecodeError if the bytes are not a valid transaction, or if the transaction has more than MAX_OPS operations.
    """
    level, deepest, seen = [memoryview(transaction)], 0, 0
    while level and deepest <= MAX_DEPTH:
        deepest += 1
        ops = [op for outer in level for op in submessages(outer, *_BRANCHES)]
        _check_groups(level, _COMPARE)
        _check_groups(ops, *_FLAT)
        level = [inner for op in ops for inner in submessages(op, _NESTED)]
        seen += len(ops)
        if seen > MAX_OPS:
            raise DecodeError(f"the transaction has more than {MAX_OPS} operations")
    return deepest


def _check_groups(messages: list[memoryview], *numbers: int) -> None:
    """Raise DecodeError if the given fields contain unknown groups that are nested beyond the default limit."""
    for message in messages:
        if len(message) > _SHALLOW_BYTES:
            for inner in submessages(message, *numbers):
                StatusRequest.FromString(bytes(inner))  # This type has no fields, so only the groups are entered.


def submessages(message: memoryview, *numbers: int) -> list[memoryview]:
    """Return the contents of the length-delimited fields in ``message`` whose field numbers are in ``numbers``.

    ``message`` is an encoded protobuf message, and the results are views into it. Raises DecodeError if ``message`` is
    malformed.
    """
    found, at = [], 0
    try:
        while at < len(message):
            tag, at = checked_varint(message, at)
            kind = tag & 7
            if kind == WIRE_BYTES:
                size, at = checked_varint(message, at)
                if tag >> 3 in numbers:
                    found.append(message[at : at + size])
                at += size
            else:
                at = _skip(message, at, kind)
    except ValueError as error:
        raise DecodeError(str(error)) from None
    return found


def _skip(message: memoryview, at: int, kind: int) -> int:
    if kind == WIRE_VARINT:
        return checked_varint(message, at)[1]
    if kind in (WIRE_FIXED64, WIRE_FIXED32):
        return at + (8 if kind == WIRE_FIXED64 else 4)
    raise DecodeError(f"unsupported protobuf wire type {kind}")


def parse_txn(kind: type[M], body: bytes) -> M:
    """Parse ``body`` as a TxnRequest, even if it is nested more deeply than protobuf allows by default.

    Raises DecodeError if ``body`` is malformed. A transaction beyond protobuf's default limit also raises DecodeError
    if it has more than MAX_DEPTH levels or more than MAX_OPS operations.
    """
    try:
        return kind.FromString(body)
    except DecodeError:
        if _allow_deep is None or depth(body) > MAX_DEPTH:
            raise
    _allow_deep(True)
    try:
        return kind.FromString(body)
    finally:
        _allow_deep(False)
