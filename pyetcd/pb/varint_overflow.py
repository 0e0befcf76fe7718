"""Detects varints of more than 64 bits. Go's protobuf library rejects them, but Python's library truncates them."""

from __future__ import annotations

from typing import Any, Final

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import DecodeError, EncodeError

from pyetcd.pb.rpc_pb2 import TxnRequest
from pyetcd.pb.varint import (
    WIRE_BYTES,
    WIRE_END_GROUP,
    WIRE_FIXED64,
    WIRE_GROUP,
    WIRE_VARINT,
    read_varint,
)

_HIGH: Final = bytes(128) + b"\x80" * 128
_RUN: Final = b"\x80" * 9  # an overflowing varint starts with nine bytes that have the continuation bit
_LONG: Final = 4096
_FEW: Final = 24


class _Overflow(Exception):
    pass


def overflows(body: bytes, kind: Any) -> bool:
    """Return whether the encoded message ``body`` has a varint that overflows.

    ``body`` must be a message that the protobuf library has already parsed successfully as the class ``kind``.
    """
    # A long message usually has only a few large fields, so checking each field is fastest. For any other message, it
    # is faster to search the raw bytes for a possible overflow, and to check the fields only after a match. For a
    # Kubernetes transaction, the byte search takes 1.7 µs, and checking each field takes 8.3 µs (`make micro`).
    if len(body) > _LONG:
        found = _search(body, kind, _FEW)
        if found is not None:
            return found
    elif _RUN not in body.translate(_HIGH):
        return False
    if _is_canonical(body, kind):
        return False
    return _RUN in body.translate(_HIGH) and bool(_search(body, kind, len(body)))


def _is_canonical(body: bytes, kind: Any) -> bool:
    """Return whether the protobuf library, which never writes an overflowing varint, would write the same bytes."""
    try:
        message = kind.FromString(body)
        if kind is TxnRequest and any([op.HasField("request_txn") for op in (*message.success, *message.failure)]):
            return False  # DiscardUnknownFields stops at a fixed depth.
        message.DiscardUnknownFields()  # The library would copy unknown fields verbatim.
        return bool(message.SerializeToString() == body)
    except (DecodeError, EncodeError):  # The message is nested too deeply.
        return False


def _search(body: bytes, kind: Any, max_fields: int) -> bool | None:
    """Return whether any field of the message has an overflowing varint.

    Return None if the message has more than ``max_fields`` fields.
    """
    inner = [(memoryview(body), kind.DESCRIPTOR)]
    try:
        while inner:
            count = _walk(*inner.pop(), max_fields, inner)
            if count > max_fields:
                return None
            max_fields -= count
    except _Overflow:
        return True
    return False


def _walk(body: memoryview, descriptor: Any, max_fields: int, inner: list[tuple[memoryview, Any]]) -> int:
    """Check the varints in one protobuf message for overflow, and return the number of fields that were checked.

    The check stops early if the message has more than ``max_fields`` fields. This function does not descend into nested
    messages. It appends them to the list ``inner``, and the caller checks them.
    """
    at = depth = count = 0
    while at < len(body) and count <= max_fields:
        count += 1
        tag, at = (body[at], at + 1) if body[at] < 0x80 else _number(body, at)
        wire = tag & 7
        if wire == WIRE_VARINT:
            _, at = _number(body, at)
        elif wire == WIRE_BYTES:
            size, at = _number(body, at)
            # A field inside an unknown protobuf group (depth > 0) is never treated as a nested message.
            field = None if depth else descriptor.fields_by_number.get(tag >> 3)
            if field is not None and field.type == FieldDescriptor.TYPE_MESSAGE:
                inner.append((body[at : at + size], field.message_type))
            at += size
        elif wire in (WIRE_GROUP, WIRE_END_GROUP):
            depth += 1 if wire == WIRE_GROUP else -1
        else:
            at += 8 if wire == WIRE_FIXED64 else 4
    return count


def _number(body: memoryview, at: int) -> tuple[int, int]:
    value, at = read_varint(body, at)
    if value >> 64:
        raise _Overflow
    return value, at
