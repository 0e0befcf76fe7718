"""Encode and decode the archive's JSON files. Each file has a ``checksum`` field that covers all other fields."""

from __future__ import annotations

import json
import zlib
from collections.abc import Mapping, Set
from typing import Any

from .errors import CorruptArchive

CHECKSUM = "checksum"


def encode_json(fields: Mapping[str, Any]) -> bytes:
    """Return the contents of a JSON file with these fields and their checksum."""
    return json.dumps({**fields, CHECKSUM: zlib.crc32(json.dumps(fields).encode())}).encode() + b"\n"


def decode_json(data: bytes, path: str, legacy_fields: Set[str] = frozenset()) -> dict[str, Any]:
    """Return the fields of a JSON file, including its checksum.

    Earlier pyetcd versions wrote no checksum, and ``legacy_fields`` names the fields that those versions wrote. A file
    is accepted without a checksum if all of its fields are in ``legacy_fields``.

    Raises CorruptArchive if ``data`` is not a JSON object, or if a required checksum is missing or does not match.
    """
    try:
        fields: dict[str, Any] = json.loads(data)
        content = {name: value for name, value in fields.items() if name != CHECKSUM}
    except (ValueError, AttributeError, RecursionError):
        raise CorruptArchive(f"{path} is corrupt: the file does not contain a JSON object") from None
    if not (fields and fields.keys() <= legacy_fields) and encode_json(content) != data:
        raise CorruptArchive(f"{path} is corrupt: checksum mismatch")
    return fields
