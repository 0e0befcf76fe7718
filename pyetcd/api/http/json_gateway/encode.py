"""Converts protobuf messages to JSON, with the .proto field names, 64-bit integers as strings, and no unset fields.

Like etcd's gateway, the encoder has two styles:

- A unary response has a space after each comma, like the output of protojson in the etcd release binary. (Other builds
  of protojson may omit these spaces.)
- A stream message has no spaces and escapes HTML special characters, like the output of Go's encoding/json.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Callable, Iterable, Iterator
from enum import Enum, auto
from typing import Any, NamedTuple

from pyetcd.api.http.json_gateway.message_schema import Field, MessageSchema
from pyetcd.base.response_pause import Pause
from pyetcd.pb.varint import read_varint

PIECE_BYTES = 64 * 1024
"""The number of bytes of a large response that are converted at a time."""

_ESCAPED = {"\b": "\\b", "\f": "\\f", "\n": "\\n", "\r": "\\r", "\t": "\\t", '"': '\\"', "\\": "\\\\"}
_SPECIAL = re.compile('[\x00-\x1f"\\\\]')
_SPECIAL_IN_HTML = re.compile('[\x00-\x1f"\\\\<>&\u2028\u2029]')

Write = Callable[[Any, list[bytes]], None]
"""A function that converts one value to JSON and appends the result to the output."""


def _escape(found: re.Match[str]) -> str:
    char = found[0]
    return _ESCAPED.get(char) or f"\\u{ord(char):04x}"


class Encoder:
    """Converts protobuf messages to JSON, and caches a writer function per message type.

    There are two instances, which differ in spacing and escaping. ``UNARY`` formats the response of a unary RPC, and
    ``STREAM`` formats the messages of a streaming RPC.
    """

    def __init__(self, comma: bytes, special: re.Pattern[str]) -> None:
        self.comma = comma
        self._special = special
        self._writers: dict[str, Write] = {}

    def string(self, text: str) -> bytes:
        return f'"{self._special.sub(_escape, text)}"'.encode()

    def encode(self, body: bytes, schema: MessageSchema) -> bytes:
        """Convert the encoded protobuf message ``body`` to JSON. Raises DecodeError if ``body`` is invalid."""
        out: list[bytes] = []
        self.writer(schema)(schema.message_class.FromString(body), out)
        return b"".join(out)

    def status(self, code: int, text: str) -> bytes:
        """Return the JSON of a google.rpc.Status."""
        fields = [b'"code":%d' % code] if code else []
        if text:
            fields.append(b'"message":' + self.string(text))
        return b"{" + self.comma.join(fields) + b"}"

    def writer(self, schema: MessageSchema) -> Write:
        """Return the function that writes the JSON for messages of the type that ``schema`` describes."""
        known = self._writers.get(schema.full_name)
        if known is not None:
            return known
        fields: list[tuple[str, bool, bytes, Write]] = []

        def write(message: Any, out: list[bytes]) -> None:
            before = b"{"
            for name, has_presence, label, write_value in fields:
                if has_presence:
                    if not message.HasField(name):
                        continue
                    value = getattr(message, name)
                else:
                    value = getattr(message, name)
                    if not value:
                        continue
                out.append(before + label)
                write_value(value, out)
                before = self.comma
            out.append(b"{}" if before == b"{" else b"}")

        self._writers[schema.full_name] = write
        for field in schema.fields:
            presence = not field.repeated and (field.kind == "message" or field.oneof is not None)
            fields.append((field.name, presence, b'"%s":' % field.name.encode(), self._value_writer(field)))
        return write

    def _value_writer(self, field: Field) -> Write:
        single = self.writer(field.message) if field.kind == "message" else self._scalar_writer(field)
        return self._list_writer(single) if field.repeated else single

    def _list_writer(self, single: Write) -> Write:
        comma = self.comma

        def write(values: Any, out: list[bytes]) -> None:
            before = b"["
            for value in values:
                out.append(before)
                single(value, out)
                before = comma
            out.append(b"]")

        return write

    def _scalar_writer(self, field: Field) -> Write:
        kind = field.kind
        names = field.names
        string = self.string
        encode = base64.b64encode
        writers: dict[str, Write] = {
            "int64": lambda value, out: out.append(b'"%d"' % value),
            "int32": lambda value, out: out.append(b"%d" % value),
            "bool": lambda value, out: out.append(b"true" if value else b"false"),
            "bytes": lambda value, out: out.append(b'"%s"' % encode(value)),
            "string": lambda value, out: out.append(string(value)),
            "enum": lambda value, out: out.append(string(names[value]) if value in names else b"%d" % value),
        }
        return writers[kind.removeprefix("u")]

    # -- large messages ---------------------------------------------------------------------------------------------

    def encode_chunks(self, body: Iterable[bytes], schema: MessageSchema) -> Iterator[bytes]:
        """Convert an encoded protobuf message that arrives in chunks to JSON, and yield the JSON in chunks.

        The input is converted one field at a time, so the entire message is never buffered. The fields must arrive in
        the order of the .proto file, and the elements of a repeated field must be adjacent. The server writes all
        messages in that order.
        """
        out = [b"{"]
        gathered = 0
        last: Field | None = None  # the latest field of the innermost unfinished message
        for item in _fields(body, schema):
            if isinstance(item, Pause):
                yield item
                continue
            field, value = item
            if value is _Nested.END:
                out.append(_closing(last))
            elif isinstance(value, _Slice):
                out.append(base64.b64encode(value.data) + b'"' * value.is_last)
                gathered += len(value.data)
            else:
                out.append(self._opening(last, field))
                if value is _Nested.START:
                    out.append(b"{")
                elif value is _Nested.BYTES:
                    out.append(b'"')
                else:
                    self._item_writer(field)(value, out)
            last = None if value is _Nested.START else field
            gathered += len(value) if isinstance(value, bytes) else 16
            if gathered > PIECE_BYTES:
                yield b"".join(out)
                out, gathered = [], 0
        out.append(_closing(last))
        yield b"".join(out)

    def _opening(self, last: Field | None, field: Field) -> bytes:
        """Return the JSON between a value of the field ``last`` and a value of ``field``."""
        if field is last and field.repeated:
            return self.comma
        before = b"" if last is None else b"]" * last.repeated + self.comma
        return b'%s"%s":%s' % (before, field.name.encode(), b"[" * field.repeated)

    def _item_writer(self, field: Field) -> Write:
        if field.kind != "message":
            return self._scalar_writer(field)
        schema = field.message
        write = self.writer(schema)
        parse = schema.message_class.FromString
        return lambda value, out: write(parse(value), out)


class _Nested(Enum):
    """The bounds of a nested message that is converted one field at a time, and the start of a long bytes field."""

    START = auto()
    END = auto()
    BYTES = auto()


class _Slice(NamedTuple):
    """A part of a long bytes field. Only the last part needs Base64 padding."""

    data: bytes
    is_last: bool


def _closing(last: Field | None) -> bytes:
    return b"]}" if last is not None and last.repeated else b"}"


def _fields(body: Iterable[bytes], schema: MessageSchema) -> Iterator[tuple[Field, Any] | Pause]:
    """Yield each field of the encoded protobuf message in ``body``, together with the field's value.

    The value of a nested message is its encoded bytes. A large message, such as a range response in a transaction,
    is yielded as START, its own fields and END instead. A long bytes field is yielded as BYTES and its slices. Raises
    ValueError if the message is truncated.
    """
    buffer = bytearray()
    offset = 0  # the position of the buffer in the message
    unfinished: list[tuple[MessageSchema, Field, int]] = []  # the parent, the field and the end position
    field, unread = schema.fields[0], 0  # the latest field, and its rest if it is a long bytes field
    for piece in _short_pieces(body):
        if isinstance(piece, Pause):
            yield piece
        buffer += piece
        at = 0
        while True:
            if unread:
                size = unread if len(buffer) - at >= unread else (len(buffer) - at) // 3 * 3
                if not size:
                    break
                at, unread = at + size, unread - size
                yield field, _Slice(bytes(buffer[at - size : at]), not unread)
            elif (found := _next_field(buffer, at, schema)) is not None:
                field, value, at, size = found
                yield field, value
                if value is _Nested.START:
                    unfinished.append((schema, field, offset + at + size))
                    schema = field.message
                elif value is _Nested.BYTES:
                    unread = size
            else:
                break
            while unfinished and unfinished[-1][2] == offset + at:
                schema, field, _ = unfinished.pop()
                yield field, _Nested.END
        del buffer[:at]
        offset += at
    if buffer or unfinished or unread:
        raise ValueError("cannot encode a truncated protobuf message as JSON")


def _short_pieces(body: Iterable[bytes]) -> Iterator[bytes]:
    for piece in body:
        if len(piece) <= PIECE_BYTES:
            yield piece
        else:
            yield from (piece[at : at + PIECE_BYTES] for at in range(0, len(piece), PIECE_BYTES))


def _next_field(buffer: bytearray, at: int, schema: MessageSchema) -> tuple[Field, Any, int, int] | None:
    """Return the next protobuf field, its value, the offset after the parsed bytes, and the size of its unparsed rest.

    Return None if the field is incomplete. Packed lists are not supported, because responses do not contain them.
    """
    try:
        tag, start = read_varint(buffer, at)
        value, end = read_varint(buffer, start)
    except IndexError:
        return None
    field = schema.by_number[tag >> 3]
    if tag & 7 != 2:
        if field.kind == "bool":
            return field, bool(value), end, 0
        if field.kind not in ("uint64", "uint32") and value >> 63:
            value -= 1 << 64
        return field, value, end, 0
    if value > PIECE_BYTES and field.kind in ("message", "bytes"):
        return field, _Nested.START if field.kind == "message" else _Nested.BYTES, end, value
    if len(buffer) < end + value:
        return None
    content = bytes(memoryview(buffer)[end : end + value])
    return field, content.decode() if field.kind == "string" else content, end + value, 0


UNARY = Encoder(b", ", _SPECIAL)
STREAM = Encoder(b",", _SPECIAL_IN_HTML)
