"""Converts JSON to an encoded protobuf message. As in protojson, unknown fields and null values are ignored.

The decoder uses an explicit stack instead of recursion, so it can handle the deepest nesting that the JSON syntax check
(scanner.py) accepts.
"""

from __future__ import annotations

import binascii

from pyetcd.api.http.json_gateway.integer_parsing import BOUNDS, integer, integer_text
from pyetcd.api.http.json_gateway.message_schema import EXTENSIONS, LENGTH_DELIMITED, Field, MessageSchema
from pyetcd.api.http.json_gateway.tokenizer import NAME, STRING, WORD, Token, TokenReader
from pyetcd.pb.varint import varint

_NO_NEWLINES = str.maketrans("", "", "\r\n")
_TO_STANDARD = str.maketrans("-_+/", "+/!!")
_BOOLS = {b"true": 1, b"false": 0}


class _Message:
    """A protobuf message that is being built from JSON. It holds the fields that have been encoded so far."""

    __slots__ = ("list", "parts", "schema", "seen", "taken")

    def __init__(self, schema: MessageSchema) -> None:
        self.schema = schema
        self.parts: list[tuple[int, bytes]] = []
        self.seen: set[int] = set()
        self.taken: set[str] = set()
        """The names of the protobuf oneof groups for which a field has already been read."""
        self.list: Field | None = None
        """The field whose list of messages is being read."""

    def body(self) -> bytes:
        """Return the encoded message. As in protobuf-go, the fields are sorted by field number."""
        self.parts.sort(key=_number)
        return b"".join([part for _, part in self.parts])

    def add(self, field: Field, body: bytes) -> None:
        self.parts.append((field.number, b"".join((field.tag, varint(len(body)), body))))


def _number(part: tuple[int, bytes]) -> int:
    return part[0]


def decode(value: bytes, schema: MessageSchema) -> bytes:
    """Convert the JSON text ``value`` to an encoded protobuf message of the type that ``schema`` describes.

    ``value`` must be well-formed JSON without surrounding whitespace. Raises JSONValueError if the JSON is not valid
    for the message type.
    """
    tokens = TokenReader(value)
    _open_object(tokens)
    stack = [_Message(schema)]
    open_fields: list[Field] = []
    while True:
        message = stack[-1]
        if message.list is not None:
            inner = _element(tokens, message)
        else:
            token = tokens.read()
            if token.kind != NAME:  # the closing brace
                stack.pop()
                if not stack:
                    return message.body()
                stack[-1].add(open_fields.pop(), message.body())
                continue
            inner = _field(tokens, token, message)
        if inner is not None:
            open_fields.append(inner)
            stack.append(_Message(inner.message))


def _open_object(tokens: TokenReader) -> None:
    token = tokens.read()
    if token.raw != b"{":
        raise tokens.unexpected(token)


def _element(tokens: TokenReader, message: _Message) -> Field | None:
    """Read the ``{`` that starts the next element of a JSON array, or the ``]`` that ends the array.

    The array is the value of a repeated field of ``message``. Return that field if an element starts, and None if the
    array has ended.
    """
    field = message.list
    if tokens.peek() == b"]":
        tokens.read()
        message.list = None
        return None
    _open_object(tokens)
    return field


def _field(tokens: TokenReader, name: Token, message: _Message) -> Field | None:
    """Read the value of the JSON field ``name`` into ``message``.

    Normally return None. If the value is a nested message, read only its opening brace, and return the ``Field`` that
    describes it. The caller must then decode the nested message.
    """
    field = message.schema.by_name.get(name.text)
    if field is None:
        if name.text[:1] == "[":
            _check_extension(tokens, name, message.schema)
        tokens.skip()
        return None
    if field.number in message.seen:
        raise tokens.error_at(name.position, f"duplicate field {name.raw.decode()}")
    message.seen.add(field.number)
    if tokens.peek() == b"n":
        tokens.read()
        return None
    if field.repeated:
        _list(tokens, field, message)
        return None
    if field.oneof is not None:
        if field.oneof in message.taken:
            text = f"error parsing {name.raw.decode()}, oneof {field.oneof} is already set"
            raise tokens.error_at(name.position, text)
        message.taken.add(field.oneof)
    if field.kind == "message":
        _open_object(tokens)
        return field
    scalar = _scalar(tokens, field)
    if scalar is not None and (field.oneof is not None or not _is_zero(scalar, field)):
        _put(message, field, scalar)
    return None


def _check_extension(tokens: TokenReader, name: Token, schema: MessageSchema) -> None:
    """Raise JSONValueError if the JSON field ``name`` is one of the protobuf extensions that etcd knows.

    An extension is written in square brackets, such as ``[versionpb.etcd_version_msg]``.
    """
    # The extensions that etcd knows all extend other message types, so etcd rejects them in a request. etcd ignores any
    # other name in brackets as an unknown field.
    extension = name.text[1:-1]
    if extension in EXTENSIONS and name.text[-1] == "]":
        raise tokens.error_at(name.position, f"message {schema.full_name} cannot be extended by {extension}")


def _is_zero(scalar: bytes, field: Field) -> bool:
    return not scalar or (scalar == b"\0" and field.kind not in LENGTH_DELIMITED)


def _put(message: _Message, field: Field, scalar: bytes) -> None:
    if field.kind in LENGTH_DELIMITED:
        message.add(field, scalar)
    else:
        message.parts.append((field.number, field.tag + scalar))


def _list(tokens: TokenReader, field: Field, message: _Message) -> None:
    token = tokens.read()
    if token.raw != b"[":
        raise tokens.unexpected(token)
    if field.kind == "message":
        message.list = field
        return
    items = []
    while tokens.peek() != b"]":
        item = _scalar(tokens, field)
        if item is not None:
            items.append(item)
    tokens.read()
    if field.kind in LENGTH_DELIMITED:
        for item in items:
            message.add(field, item)
    elif items:
        message.add(field, b"".join(items))


def _scalar(tokens: TokenReader, field: Field) -> bytes | None:
    """Return a scalar value in protobuf wire format, without tag and length. Return None for an unknown enum name."""
    token = tokens.read()
    kind = field.kind
    found: bytes | None = None
    if kind == "bytes":
        found = _base64(token.text) if token.kind == STRING else None
    elif kind == "string":
        found = token.text.encode() if token.kind == STRING else None
    elif kind == "enum":
        if token.kind == STRING:
            known = field.numbers.get(token.text)
            return None if known is None else varint(known)
        found = _varint_or_none(integer(token.raw, "int32") if token.kind == WORD else None)
    elif kind == "bool":
        found = _varint_or_none(_BOOLS.get(token.raw))
    else:
        found = _varint_or_none(_integer(token, kind))
    if found is None:
        text = f"invalid value for {kind} field {field.json_name}: {token.raw.decode()}"
        raise tokens.error_at(token.position, text)
    return found


def _integer(token: Token, kind: str) -> int | None:
    assert kind in BOUNDS
    if token.kind == STRING:
        return integer_text(token.text, kind)
    return integer(token.raw, kind) if token.kind == WORD else None


def _varint_or_none(value: int | None) -> bytes | None:
    return None if value is None else varint(value)


def _base64(text: str) -> bytes | None:
    """Decode standard or URL-safe base64, ignoring newlines. Return None if the text is invalid.

    Padding is optional. If the text is padded with ``=``, its length must be a multiple of four.
    """
    padded = len(text.encode()) % 4 == 0
    if "-" in text or "_" in text:
        text = text.translate(_TO_STANDARD)
    if "\n" in text or "\r" in text:
        text = text.translate(_NO_NEWLINES)
    if text.endswith("===") or (len(text) % 4 if padded else text.endswith("=")):
        return None
    try:
        return binascii.a2b_base64(text + "=" * (-len(text) % 4), strict_mode=True)
    except ValueError:
        return None
