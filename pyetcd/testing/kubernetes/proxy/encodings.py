"""Reads and writes the few parts of Kubernetes messages that the proxy needs, in JSON, YAML and protobuf."""

from __future__ import annotations

from typing import Any

from google.protobuf.message import DecodeError

from pyetcd.go_compat.yaml import parse_yaml
from pyetcd.pb.nesting_limit import submessages

PROTOBUF = b"k8s\0"
_METADATA_FIELDS = {"name": 1, "generateName": 2, "namespace": 3, "resourceVersion": 6}


def parse_text(data: bytes) -> Any:
    """Return the JSON or YAML value in ``data``, or None if ``data`` has another format."""
    try:
        return parse_yaml(data)
    except (ValueError, RecursionError):
        return None


def protobuf_field(message: bytes, *numbers: int) -> bytes:
    """Return the nested field with the given path of field numbers. It is empty if it is missing or malformed."""
    try:
        for number in numbers:
            message = b"".join(submessages(memoryview(message), number))
    except DecodeError:
        return b""
    return message


def read_metadata(data: bytes) -> dict[str, str] | None:
    """Return the name, generateName, namespace and resourceVersion of an object, or None for an unknown format."""
    if data.startswith(PROTOBUF):
        raw = protobuf_field(data.removeprefix(PROTOBUF), 2, 1)  # Unknown.raw, and then the ObjectMeta
        return {name: protobuf_field(raw, number).decode(errors="replace") for name, number in _METADATA_FIELDS.items()}
    match parse_text(data):
        case {"metadata": dict(metadata)}:
            return {name: str(metadata.get(name) or "") for name in _METADATA_FIELDS}
        case dict():
            return dict.fromkeys(_METADATA_FIELDS, "")
    return None
