"""Transactions nested deeper than protobuf's C parser takes by default (100 messages, 50 transactions).

etcd's parser takes 10,000.  The C parser can be told to, but then recurses as deep as the bytes say and ends the
process on its own stack, so the depth is measured first, without recursion.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, TypeVar

from google.protobuf.message import DecodeError, Message

from pyetcd.pb.varint import WIRE_BYTES, WIRE_FIXED32, WIRE_FIXED64, WIRE_VARINT, checked_varint

_allow_deep: Callable[[bool], None] | None
try:
    from google._upb._message import SetAllowOversizeProtos as _allow_deep
except ImportError:  # another implementation of protobuf: its own limit stands
    _allow_deep = None

T = TypeVar("T")
M = TypeVar("M", bound=Message)

DEEPEST: Final = 5000  # nested transactions in etcd's 10,000 nested messages
MOST_OPS: Final = 50_000  # operations read before giving up
_BRANCHES: Final = (2, 3)  # TxnRequest.success, failure
_NESTED: Final = 4  # RequestOp.request_txn


def parse_deep(parse: Callable[[bytes], T], body: bytes, transaction: bytes) -> T:
    """Run ``parse(body)`` again with a greater limit; ``transaction`` is the TxnRequest in it.  Raises DecodeError."""
    if _allow_deep is None or depth(transaction) > DEEPEST:
        raise DecodeError("the transaction is nested too deeply")
    _allow_deep(True)
    try:
        return parse(body)
    finally:
        _allow_deep(False)


def depth(transaction: bytes) -> int:
    """Return how many transactions are nested in each other, at most; DEEPEST + 1 is as deep as it counts.

    Raises DecodeError for bytes that are no transaction, or have more parts than any transaction etcd would take.
    """
    level, deepest, seen = [memoryview(transaction)], 0, 0
    while level and deepest <= DEEPEST:
        deepest += 1
        ops = [op for outer in level for op in submessages(outer, *_BRANCHES)]
        level = [inner for op in ops for inner in submessages(op, _NESTED)]
        seen += len(ops)
        if seen > MOST_OPS:
            raise DecodeError(f"the transaction has more than {MOST_OPS} operations")
    return deepest


def submessages(message: memoryview, *numbers: int) -> list[memoryview]:
    """Return the values of the length-delimited fields with these numbers, uncopied; raises DecodeError."""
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
    """Return a TxnRequest of any depth that etcd takes; raises DecodeError."""
    try:
        return kind.FromString(body)
    except DecodeError:
        return parse_deep(kind.FromString, body, body)
