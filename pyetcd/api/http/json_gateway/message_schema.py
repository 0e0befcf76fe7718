"""Schemas that describe protobuf message types for JSON conversion.

A schema lists a message's fields in output order. It can also look up a field by number or by any accepted JSON name.
Each schema is built once, from the message's protobuf descriptor.

Schemas do not support floats, maps, groups or extensions, because etcd's messages do not use them.
"""

from __future__ import annotations

from functools import cache
from typing import Any

from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.message_factory import GetMessageClass

from pyetcd.pb.field_descriptors import is_repeated
from pyetcd.pb.varint import varint

_KINDS = {
    FieldDescriptor.TYPE_INT64: "int64",
    FieldDescriptor.TYPE_UINT64: "uint64",
    FieldDescriptor.TYPE_INT32: "int32",
    FieldDescriptor.TYPE_UINT32: "uint32",
    FieldDescriptor.TYPE_BOOL: "bool",
    FieldDescriptor.TYPE_STRING: "string",
    FieldDescriptor.TYPE_BYTES: "bytes",
    FieldDescriptor.TYPE_ENUM: "enum",
    FieldDescriptor.TYPE_MESSAGE: "message",
}
EXTENSIONS = frozenset(
    f"{package}.{name}"
    for package, names in {
        "versionpb": "etcd_version_msg etcd_version_field etcd_version_enum etcd_version_enum_value",
        "google.api": "http method_signature default_host oauth_scopes api_version field_behavior field_info "
        "resource_reference resource_definition resource routing",
        "grpc.gateway.protoc_gen_openapiv2.options": "openapiv2_swagger openapiv2_operation openapiv2_schema "
        "openapiv2_tag openapiv2_field openapiv2_enum",
        "pb": "go",
    }.items()
    for name in names.split()
)
"""The extensions of protobuf's built-in messages that are registered in the etcd binary."""
LENGTH_DELIMITED = frozenset(("string", "bytes", "message"))


class Field:
    """A field of a protobuf message.

    ``kind`` is protobuf's name for the type, which appears in error messages. ``oneof`` is the full name of the field's
    oneof, or None.
    """

    __slots__ = ("_message_type", "json_name", "kind", "name", "names", "number", "numbers", "oneof", "repeated", "tag")

    def __init__(self, field: FieldDescriptor) -> None:
        self.name: str = field.name
        self.json_name: str = field.json_name
        self.number: int = field.number
        self.kind = _KINDS[field.type]
        self.repeated: bool = is_repeated(field)
        self.oneof: str | None = field.containing_oneof.full_name if field.containing_oneof else None
        self._message_type = field.message_type
        values = field.enum_type.values if field.enum_type else ()
        self.numbers: dict[str, int] = {value.name: value.number for value in values}
        self.names: dict[int, str] = {value.number: value.name for value in reversed(values)}
        packed = self.repeated and self.kind not in LENGTH_DELIMITED
        self.tag = varint(self.number << 3 | (2 if packed or self.kind in LENGTH_DELIMITED else 0))
        """The encoded tag that precedes the value. Repeated numeric fields are packed."""

    @property
    def message(self) -> MessageSchema:
        """The schema of this field's message type."""
        return schema(self._message_type)


class MessageSchema:
    """The description of one protobuf message type, for conversion to and from JSON."""

    __slots__ = ("by_name", "by_number", "fields", "full_name", "message_class")

    def __init__(self, descriptor: Descriptor) -> None:
        self.full_name: str = descriptor.full_name
        self.message_class: Any = GetMessageClass(descriptor)
        self.fields = [Field(field) for field in descriptor.fields]
        self.by_number = {field.number: field for field in self.fields}
        self.by_name = {field.name: field for field in self.fields}
        self.by_name.update((field.json_name, field) for field in self.fields)


@cache
def schema(descriptor: Descriptor) -> MessageSchema:
    return MessageSchema(descriptor)
