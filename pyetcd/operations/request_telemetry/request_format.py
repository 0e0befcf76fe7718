"""Formats requests as etcd logs them: as one line of protobuf text, without values and passwords.

The logs of etcd 3.7.1 use two formats, which come from two generations of its protobuf library:

- The old format puts nested messages in angle brackets, and looks like ``key:"a" value_size:1 ``. etcd uses this format
  for puts, transactions, lease grants, lease revocations and requests with a password. The value of a key is replaced
  with its size.
- The new format puts nested messages in braces, and looks like ``key:"a" range_end:"b"``. etcd uses this format for
  other requests.

Unlike etcd, pyetcd shortens long keys and requests, because formatting runs on the event loop.
"""

from __future__ import annotations

from typing import Any

from google.protobuf.descriptor import FieldDescriptor

from pyetcd.pb.field_descriptors import is_repeated

MAX_KEY_BYTES = 512
MAX_LENGTH = 4096
"""No further field or operation is formatted once the text has this many characters."""

_SECRET_FIELDS = frozenset(("value", "password", "hashedPassword"))
_REDACTORS = {
    "lease_grant": lambda r: f"ttl:{r.TTL}-second id:{_hex(r.ID)}",
    "lease_revoke": lambda r: f"id:{_hex(r.ID)}",
    "authenticate": lambda r: f"name:{r.name}",  # etcd logs the token, which any reader of the log could use
    "auth_user_add": lambda r: f"name:{r.name}",
    "auth_user_change_password": lambda r: f"name:{r.name}",
    "put": lambda r: put_text(r),
    "txn": lambda r: txn_text(r),
}


def entry_text(field: str, request: Any, request_id: int = 0) -> str:
    """Format the request in a Raft entry for a log message.

    ``field`` names the kind of request, such as "lease_grant". ``request_id`` is 0 if the ID is unknown.
    """
    header = f"ID:{request_id}" if request_id else ""
    hide = _REDACTORS.get(field)
    if hide is not None:
        return f"header:<{header}> {field}:<{hide(request)}>"
    return f"header:{{{header}}}  {field}:{{{message_text(request)}}}"


def message_text(message: Any, room: int = MAX_LENGTH) -> str:
    """Format a message as one line of protobuf text. At any depth, values become sizes, and passwords are omitted."""
    parts: list[str] = []
    for field, value in message.ListFields():
        if field.name == "value":
            parts.append(f"value_size:{len(value)}")
        if field.name in _SECRET_FIELDS:
            continue
        for each in value if is_repeated(field) else (value,):
            if room <= 0:
                return "  ".join((*parts, "..."))
            parts.append(f"{field.name}:{_value(field, each, room - len(field.name))}")
            room -= len(parts[-1])
    return "  ".join(parts)


def _value(field: FieldDescriptor, value: Any, room: int) -> str:
    if field.type == FieldDescriptor.TYPE_MESSAGE:
        return f"{{{message_text(value, room)}}}"
    if field.enum_type is not None:
        known = field.enum_type.values_by_number.get(value)
        return str(value) if known is None else str(known.name)
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, bytes):
        return quoted(value, "\\x{:02x}")
    return quoted(value.encode(), "\\x{:02x}") if isinstance(value, str) else str(value)


def put_text(r: Any) -> str:
    """Format a PutRequest without its value."""
    pairs: list[tuple[str, Any]] = [
        ("key", r.key), ("value_size", len(r.value)), ("lease", r.lease), ("prev_kv", r.prev_kv),
        ("ignore_value", r.ignore_value), ("ignore_lease", r.ignore_lease),
    ]  # fmt: skip
    return _old_text(pairs)


def txn_text(r: Any, levels: int = 128, room: int = MAX_LENGTH) -> str:
    """Format a TxnRequest, or an object with the same fields.

    The values in puts and comparisons are replaced with their sizes. Transactions that are nested more than ``levels``
    deep are omitted.
    """
    lists = []
    for name in ("compare", "success", "failure"):
        parts = []
        for each in getattr(r, name):
            if room <= 0:
                parts.append("...")
                break
            parts.append(_compare(each) if name == "compare" else _operation(each, levels, room))
            room -= len(parts[-1]) + 1
        lists.append(f"{name}:<{' '.join(parts)}>")
    return " ".join(lists)


def _operation(op: Any, levels: int, room: int) -> str:
    kind = op.WhichOneof("request")
    if kind == "request_put":
        return f"request_put:<{put_text(op.request_put)}>"
    if kind == "request_txn":
        return f"request_txn:<{txn_text(op.request_txn, levels - 1, room) if levels else '...'}>"
    return message_text(op)


def _compare(c: Any) -> str:
    if c.WhichOneof("target_union") != "value":
        return message_text(c)
    names = c.DESCRIPTOR.fields_by_name
    return _old_text(
        [
            ("result", _enum(names["result"], c.result)), ("target", _enum(names["target"], c.target)), ("key", c.key),
            ("value_size", len(c.value)), ("range_end", c.range_end),
        ]
    )  # fmt: skip


def _enum(field: Any, value: int) -> str:
    """Return the name of an enum value, or its number if the value is unknown.

    For the value 0, return "", because the log format omits all fields with zero values.
    """
    known = field.enum_type.values_by_number.get(value)
    return "" if not value else str(value) if known is None else str(known.name)


def _old_text(pairs: list[tuple[str, Any]]) -> str:
    parts = []
    for name, value in pairs:
        if value:
            printed = quoted(value, "\\{:03o}") if isinstance(value, bytes) else str(value)
            parts.append(f"{name}:{'true' if value is True else printed} ")
    return "".join(parts)


_SHORT = {0x0A: "\\n", 0x0D: "\\r", 0x09: "\\t", 0x22: '\\"', 0x5C: "\\\\"}


def quoted(value: bytes, escape: str) -> str:
    """Return ``value`` in quotes. ``escape`` is the format string that is used for unprintable bytes."""
    found = []
    for character in value[:MAX_KEY_BYTES].decode("utf-8", "surrogateescape"):
        code = ord(character)
        if code in _SHORT:
            found.append(_SHORT[code])
        elif 0xDC80 <= code <= 0xDCFF:
            found.append(escape.format(code - 0xDC00))
        elif code < 0x20 or code == 0x7F or (code > 0x7F and not character.isprintable()):
            found += [escape.format(byte) for byte in character.encode()]
        else:
            found.append(character)
    return f'"{"".join(found)}"' + (f"...({len(value)} bytes)" if len(value) > MAX_KEY_BYTES else "")


def _hex(number: int) -> str:
    return f"{number & 0xFFFFFFFFFFFFFFFF:016x}"
