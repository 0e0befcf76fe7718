"""Convert the protobuf objects that the Kubernetes API server stores in etcd to their JSON form.

Protobuf data identifies fields only by number, so the conversion takes the names and types from ``schemas.json``.
``make kubernetes-schemas`` generates that file from the Go types of ``k8s.io/api``. The file has two tables.

The ``kinds`` table maps an API version and a kind, such as "apps/v1 Deployment", to the name of a protobuf message.

The ``messages`` table describes the fields of each message by field number. An example is ``"1": ["metadata",
"meta/v1.ObjectMeta", false]``. The three values are:

- The field's name in JSON. If the name is empty, the field is a message whose own fields appear directly in the
  enclosing JSON object.
- The field's type, which is a message name or a key of ``_SCALARS`` or ``_WRAPPERS``. The prefix ``[]`` marks a list,
  and the prefix ``{}`` marks a map.
- Whether JSON omits the field if its value is zero or empty, like Go's ``omitempty``.
"""

from __future__ import annotations

import json
from base64 import b64encode
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from functools import cache
from importlib.resources import files
from typing import Any, NamedTuple

from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import DecodeError
from google.protobuf.unknown_fields import UnknownFieldSet

MAGIC = b"k8s\0"
MAX_DEPTH = 50
UNKNOWN_KIND = {"1": ["metadata", "meta/v1.ObjectMeta", False]}
"""The fields that every kind has."""
ZERO, EMPTY = " (false or 0)", " (empty)"
"""The suffixes of the paths of unknown fields that have such a value."""
REMOVED_FIELDS = {("meta/v1.ObjectMeta", 15), ("networking/v1.NetworkPolicy", 3)}
"""``clusterName`` and ``status``, which older Kubernetes versions store as empty values in every object."""

Object = dict[str, Any]


class DecodedObject(NamedTuple):
    """A Kubernetes object in its JSON form, and the paths of the fields that the schemas do not describe."""

    fields: Object
    unknown: list[str]


def decode_object(value: bytes, *, keep_unknown: bool = False) -> DecodedObject:
    """Decode an etcd value that holds a Kubernetes object in protobuf format.

    If ``keep_unknown`` is true, fields that are missing from ``schemas.json`` are kept under names such as ``field
    37``. Raises ValueError if the value is not a valid object.
    """
    try:
        version, kind = read_type(value)
        decoder, data = _Decoder(keep_unknown), dict(_wire_fields(value.removeprefix(MAGIC))).get(2, b"")
        fields = decoder.message(_schemas()["kinds"].get(f"{version} {kind}", ""), data, ())
    except (DecodeError, TypeError, LookupError, AttributeError, OverflowError, RecursionError) as error:
        raise ValueError("the value is not a valid Kubernetes object") from error
    return DecodedObject({"apiVersion": version, "kind": kind, **fields}, decoder.unknown)


def read_type(value: bytes) -> tuple[str, str]:
    """Return the API version and the kind of a protobuf object. Raises ValueError if the value is not valid."""
    try:
        header = dict(_wire_fields(dict(_wire_fields(value.removeprefix(MAGIC)))[1]))
        return _text(header[1]), _text(header[2])
    except (DecodeError, TypeError, LookupError, AttributeError) as error:
        raise ValueError("the value is not a valid Kubernetes object") from error


def has_deletion_timestamp(value: bytes) -> bool:
    """Return whether a protobuf object has ``metadata.deletionTimestamp``, without decoding its other fields."""
    data = value.removeprefix(MAGIC)
    try:
        for number in (2, 1, 9):  # The object in the envelope, its metadata, and the timestamp.
            data = dict(_wire_fields(data))[number]
    except (DecodeError, TypeError, LookupError):
        return False
    return bool(data)


@cache
def _schemas() -> dict[str, Any]:
    schemas: dict[str, Any] = json.loads(files(__package__).joinpath("schemas.json").read_bytes())
    return schemas


class _Decoder:
    def __init__(self, keep_unknown: bool) -> None:
        self.unknown: list[str] = []
        self._keep_unknown = keep_unknown

    def message(self, message_name: str, data: bytes, path: tuple[str, ...]) -> Object:
        schema = _schemas()["messages"].get(message_name, UNKNOWN_KIND)
        result: Object = {}
        for number, raw in _wire_fields(data):
            if str(number) not in schema:
                if raw or (message_name, number) not in REMOVED_FIELDS:
                    self._add_unknown(result, f"field {number}", raw, path)
                continue
            name, kind, omits_zero = schema[str(number)]
            below = (*path, name) if name else path
            if kind.startswith("[]"):
                result.setdefault(name, []).append(self._value(kind[2:], raw, below))
            elif kind.startswith("{}"):
                entry = dict(_wire_fields(raw))
                result.setdefault(name, {})[_text(entry.get(1, b""))] = self._value(kind[2:], entry.get(2, b""), below)
            elif not name:
                result |= self._value(kind, raw, below)
            elif (value := self._value(kind, raw, below)) or (value is not None and not omits_zero):
                result[name] = value
        return result

    def _value(self, kind: str, raw: Any, path: tuple[str, ...]) -> Any:
        if kind in _SCALARS:
            return _SCALARS[kind](raw or (0 if kind in ("int", "bool") else b""))
        if kind in _WRAPPERS:
            return _WRAPPERS[kind](_wire_fields(raw))
        return self.message(kind, raw, path)

    def _add_unknown(self, result: Object, name: str, raw: Any, path: tuple[str, ...]) -> None:
        """Record a protobuf field that the schemas do not describe, such as a field of a newer Kubernetes version.

        Without a schema, an unset field looks the same as an explicit ``false`` or ``{}``, so both are recorded.
        """
        self.unknown.append(".".join((*path, name)) + ("" if raw else ZERO if raw == 0 else EMPTY))
        if self._keep_unknown:
            _add_repeatable(result, name, _guess_value(raw, len(path)))


def _add_repeatable(result: Object, name: str, value: Any) -> None:
    if name not in result:
        result[name] = value
    elif isinstance(result[name], list):
        result[name].append(value)
    else:
        result[name] = [result[name], value]


def _guess_value(raw: Any, depth: int) -> Any:
    """Decode a field of unknown type as a number, as text or as a nested message.

    If none of these fits, return a placeholder such as "(12 bytes)".
    """
    if not isinstance(raw, bytes):
        return raw if isinstance(raw, int) else "(a protobuf group)"
    with suppress(UnicodeDecodeError):
        if (text := raw.decode()).isprintable():
            return text
    with suppress(DecodeError):
        if depth < MAX_DEPTH:
            nested: Object = {}
            for number, inner in _wire_fields(raw):
                if inner:
                    _add_repeatable(nested, f"field {number}", _guess_value(inner, depth + 1))
            return nested
    return f"({len(raw)} bytes)"


WireFields = list[tuple[int, Any]]


def _wire_fields(data: bytes) -> WireFields:
    """Parse a protobuf message without a schema, and return its ``(field number, value)`` pairs.

    Each value is an integer or bytes.
    """
    fields: Any = UnknownFieldSet(Empty.FromString(data))
    return [(each.field_number, each.data) for each in fields]


def _text(raw: bytes) -> str:
    return raw.decode(errors="replace")


def _signed(number: int) -> int:
    return number - (1 << 64) if number >= 1 << 63 else number


def _time(fields: WireFields, precision: str) -> str | None:
    if not fields:
        return None
    parts = dict(fields)
    elapsed = timedelta(seconds=_signed(parts.get(1, 0)), microseconds=parts.get(2, 0) // 1000)
    return (datetime.fromtimestamp(0, UTC) + elapsed).isoformat(timespec=precision).replace("+00:00", "Z")


def _int_or_string(fields: WireFields) -> int | str:
    parts = dict(fields)
    return _text(parts.get(3, b"")) if parts.get(1) else _signed(parts.get(2, 0))


def _embedded_json(fields: WireFields) -> Any:
    return json.loads(dict(fields).get(1) or b"null")


_SCALARS: dict[str, Callable[[Any], Any]] = {
    "string": _text,
    "int": _signed,
    "bool": bool,
    "bytes": lambda raw: b64encode(raw).decode(),
}
_WRAPPERS: dict[str, Callable[[WireFields], Any]] = {
    "Time": lambda fields: _time(fields, "seconds"),
    "MicroTime": lambda fields: _time(fields, "microseconds"),
    "Duration": lambda fields: f"{_signed(dict(fields).get(1, 0)) / 1e9:.9f}".rstrip("0").rstrip(".") + "s",
    "Quantity": lambda fields: _text(dict(fields).get(1, b"0")),
    "IntOrString": _int_or_string,
    "RawExtension": _embedded_json,
    "FieldsV1": _embedded_json,
    "StringList": lambda fields: [_text(raw) for _, raw in fields],
}
"""The types that are messages in protobuf, but single values in JSON."""
