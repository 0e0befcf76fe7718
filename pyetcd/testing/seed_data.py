"""Read the seed data of a test server from a file."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from pyetcd.go_compat.yaml import PlainScalar, YamlSyntaxError, parse_as_written

# JSON syntax, so 0123 and 12:30 are strings.
NUMBER = re.compile(r"-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?(?:[eE][-+]?[0-9]+)?")
YAML_LITERALS = {
    **{word: word.lower() for word in ("true", "True", "TRUE", "false", "False", "FALSE", "null", "Null", "NULL")},
    **dict.fromkeys(("", "~"), "null"),
}
"""The plain scalars, other than numbers, that YAML 1.2 does not treat as strings."""


def read_contents(path: Path) -> Iterator[tuple[bytes, bytes]]:
    """Yield a ``(key, value)`` pair for each item of the mapping in a YAML or JSON file.

    A scalar value keeps its spelling from the file. A list or a nested mapping is converted to JSON. Raises ValueError
    if the file does not contain a mapping.
    """
    for found in _documents(path):
        if not isinstance(found, dict):
            raise ValueError(
                f"invalid seed file {path}: a mapping of keys to values is wanted at the top level. Write the mapping "
                "in YAML or JSON, such as '/app/color: red'"
            )
        for key, value in found.items():
            yield _bytes(key), _bytes(value if isinstance(value, (str, bytes)) else _json(value))


def _documents(path: Path) -> list[Any]:
    """Parse a YAML file and return its nonempty documents, or ``[None]`` if all documents are empty."""
    try:
        found = parse_as_written(path.read_bytes())
    except YamlSyntaxError as problem:
        raise ValueError(f"{path}: {problem}") from None
    return [each for each in found if each not in (None, "")] or [None]


def _bytes(text: str | bytes) -> bytes:
    return text if isinstance(text, bytes) else text.encode()


def _json(value: object) -> str:
    """Format ``value`` like json.dumps, but keep each number as it is spelled in the seed file.

    Raises ValueError if ``value`` contains binary data, which JSON cannot represent.
    """
    if isinstance(value, dict):
        return "{" + ", ".join(f"{json.dumps(name)}: {_json(each)}" for name, each in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(map(_json, value)) + "]"
    if isinstance(value, bytes):
        raise ValueError(
            "invalid seed file: binary data (!!binary) cannot be nested in a list or a mapping. Store the binary data "
            "as the entire value of a separate key"
        )
    if isinstance(value, PlainScalar):
        return YAML_LITERALS.get(value) or (str(value) if NUMBER.fullmatch(value) else json.dumps(value))
    return json.dumps(value)
