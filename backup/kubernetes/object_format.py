"""Format protobuf-encoded Kubernetes objects. Fields common to all kinds are shown by name, and the rest by number."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import DecodeError
from google.protobuf.unknown_fields import UnknownFieldSet

MAGIC = b"k8s\0"
MAX_DEPTH = 20
METADATA = {
    1: "name", 2: "generateName", 3: "namespace", 5: "uid", 7: "generation", 8: "creationTimestamp",
    9: "deletionTimestamp", 11: "labels", 12: "annotations", 13: "ownerReferences", 14: "finalizers",
}  # fmt: skip
NAMES = {"1": "metadata"} | {f"metadata.{number}": f"metadata.{name}" for number, name in METADATA.items()}
MANAGED_FIELDS = "metadata.17"
"""This field is omitted from the output, as in kubectl."""


def object_lines(value: bytes) -> list[str]:
    """Return one line for each field that is set, or no lines if the value is not a Kubernetes object."""
    envelope = dict(_fields(value.removeprefix(MAGIC)))
    kind = " ".join(_text(data) for _, data in _fields(envelope.get(1)))
    return [kind, *_lines("", envelope.get(2))] if kind else []


def _lines(path: str, data: Any) -> Iterator[str]:
    if not data or path == MANAGED_FIELDS:
        return
    if text := _text(data):
        yield from (f"{path}: {line}" for line in text.splitlines())
    elif path.count(".") < MAX_DEPTH and (fields := _fields(data)):
        for number, inner in fields:
            below = f"{path}.{number}".removeprefix(".")
            yield from _lines(NAMES.get(below, below), inner)
    else:
        yield f"{path}: ({len(data)} bytes)"


def _text(data: Any) -> str:
    """Return the value of a numeric or string protobuf field as text.

    Return "" for a nested message, which usually starts with a line feed byte.
    """
    if not isinstance(data, bytes):
        return str(data) if isinstance(data, int) else ""
    with suppress(UnicodeDecodeError):
        text = data.decode()
        if "".join(text.split()).isprintable() and (text[:1].isprintable() or not _fields(data)):
            return text
    return ""


def _fields(data: Any) -> list[tuple[int, Any]]:
    with suppress(DecodeError, TypeError):
        found: Any = UnknownFieldSet(Empty.FromString(data))
        return [(each.field_number, each.data) for each in found]
    return []
