"""Parses a message that another protobuf parser has accepted, even if the protobuf library rejects it.

A committed log entry cannot be rejected, but the parser that admitted its request may have had other rules:

- The entry's envelope adds one level of nesting to the request.
- etcd 3.7 accepts 10,000 levels of messages and groups, and the library accepts 100.
- etcd 3.6 and earlier accept any depth, groups with mismatched end tags, and strings that are not UTF-8.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import DecodeError, Message

from pyetcd.pb.varint import (
    WIRE_BYTES,
    WIRE_END_GROUP,
    WIRE_FIXED32,
    WIRE_FIXED64,
    WIRE_GROUP,
    WIRE_VARINT,
    checked_varint,
    varint,
)

_MAX_RETRIED_BYTES: Final = 64 << 10
"""The size up to which the library is tried on an inner message. Each try copies the message."""
_FIXED_SIZES: Final = {WIRE_FIXED64: 8, WIRE_FIXED32: 4}


def merge_leniently(envelope: Message, data: bytes) -> None:
    """Parse ``data`` into ``envelope`` without recursion. Raises ValueError if ``data`` is not protobuf.

    A field of the envelope that the library can parse separately gets exactly the library's result. Any other field
    loses its unknown fields, and invalid bytes in its strings become backslash escapes.
    """
    stack: list[tuple[Any, Iterator[tuple[int, int | memoryview]]]] = [(envelope, _fields(memoryview(data)))]
    while stack:
        message, remaining = stack[-1]
        for number, value in remaining:
            field = message.DESCRIPTOR.fields_by_number.get(number)
            if field is None:
                continue
            if field.type != FieldDescriptor.TYPE_MESSAGE:
                _merge_scalar(message, field, value)
            elif not isinstance(value, int):
                slot = getattr(message, field.name)
                inner = slot if isinstance(slot, Message) else slot.add()
                inner.SetInParent()
                if not _merge_with_library(inner, value, message is envelope):
                    stack.append((inner, _fields(value)))
                    break
        else:
            stack.pop()


def _merge_with_library(message: Message, encoded: memoryview, is_outermost: bool) -> bool:
    """Merge ``encoded`` into ``message``, or return False and leave the message unchanged."""
    if len(encoded) > _MAX_RETRIED_BYTES and not is_outermost:
        return False
    data = bytes(encoded)
    try:
        type(message).FromString(data)
    except (DecodeError, UnicodeDecodeError):
        return False
    message.MergeFromString(data)
    if not is_outermost:  # A stored role or user would be unreadable if it kept groups that are nested to the limit.
        message.DiscardUnknownFields()
    return True


def _merge_scalar(message: Message, field: Any, value: int | memoryview) -> None:
    if isinstance(value, int):
        message.MergeFromString(varint(field.number << 3) + varint(value))
        return
    data = bytes(value)
    if field.type == FieldDescriptor.TYPE_STRING:
        data = data.decode("utf-8", "backslashreplace").encode()
    message.MergeFromString(varint(field.number << 3 | WIRE_BYTES) + varint(len(data)) + data)


def _fields(data: memoryview) -> Iterator[tuple[int, int | memoryview]]:
    """Yield the number and value of each varint or length-delimited field. etcd's messages declare no other kind."""
    at = open_groups = 0
    while at < len(data):
        tag, at = checked_varint(data, at)
        kind = tag & 7
        if kind in (WIRE_VARINT, WIRE_BYTES):
            number, start = checked_varint(data, at)
            at = start if kind == WIRE_VARINT else start + number
            if not open_groups and at <= len(data) and not tag >> 32:
                yield tag >> 3, number if kind == WIRE_VARINT else data[start:at]
        elif kind in _FIXED_SIZES:
            at += _FIXED_SIZES[kind]
        elif kind == WIRE_GROUP:
            open_groups += 1
        elif kind == WIRE_END_GROUP and open_groups:
            open_groups -= 1
        else:
            raise ValueError(f"field {tag >> 3} has the unexpected protobuf wire type {kind}")
    if at > len(data) or open_groups:
        raise ValueError(f"a protobuf message of {len(data)} bytes ends inside a field")
