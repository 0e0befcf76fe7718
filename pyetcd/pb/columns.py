"""Reads one field of many encoded messages in a single call, which is much faster than decoding each message.

Concatenated messages are a valid message. If its fields are declared as repeated, the parser keeps all their values.
"""

from collections.abc import Sequence
from functools import cache
from itertools import chain, compress
from operator import not_
from typing import Any, Final

from google.protobuf.descriptor_pb2 import FieldDescriptorProto, FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message import DecodeError
from google.protobuf.message_factory import GetMessageClass

from pyetcd.pb.varint import varint

BYTES: Final = FieldDescriptorProto.TYPE_BYTES
INT64: Final = FieldDescriptorProto.TYPE_INT64


@cache
def columns_message(**fields: tuple[int, Any]) -> Any:
    """Return a message class that has only repeated fields. Each argument is the number and the type of a field."""
    file = FileDescriptorProto(name="columns.proto")
    message = file.message_type.add(name="Columns")
    for name, (number, kind) in fields.items():
        message.field.add(name=name, number=number, type=kind, label=FieldDescriptorProto.LABEL_REPEATED)
    pool: Any = DescriptorPool()
    return GetMessageClass(pool.AddSerializedFile(file.SerializeToString()).message_types_by_name["Columns"])


def bytes_column(data: bytes, number: int) -> list[bytes]:
    """Return every value of a string or message field in ``data``. Raises DecodeError if ``data`` is invalid."""
    values: list[bytes] = columns_message(values=(number, BYTES)).FromString(data).values[:]
    return values


def integer_column(messages: Sequence[bytes], number: int) -> list[int]:
    """Return an integer field of each message, or 0 if it is not set. Raises DecodeError if a message is invalid."""
    # A zero is never encoded, so one can mark the end of each message. The message's own value precedes the mark.
    marked = (varint(number << 3) + b"\0").join(chain(messages, [b""]))
    values: list[int] = columns_message(values=(number, INT64)).FromString(marked).values[:]
    column = list(compress(chain([0], values), map(not_, values)))
    if len(column) != len(messages):
        raise DecodeError(f"found field {number} {len(column)} times in {len(messages)} messages")
    return column
