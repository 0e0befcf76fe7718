"""Parse YAML and JSON as etcd's library does, with libyaml's grammar and Go's interpretation of plain scalars.

Like etcd, the parser reads only the first document, accepts tabs wherever libyaml does, and converts mapping keys of
any scalar type to strings. It also accepts all valid JSON, including escapes that YAML does not support.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any, Final

import yaml

from pyetcd.go_compat.flag_values import ValueSyntaxError, parse_int, parse_uint
from pyetcd.go_compat.json import go_json

_TRUE = ("y", "Y", "yes", "Yes", "YES", "true", "True", "TRUE", "on", "On", "ON")
_FALSE = ("n", "N", "no", "No", "NO", "false", "False", "FALSE", "off", "Off", "OFF")
_NULL = ("", "~", "null", "Null", "NULL")
_WORDS: Final[dict[str, bool | None]] = {
    **dict.fromkeys(_TRUE, True),
    **dict.fromkeys(_FALSE, False),
    **dict.fromkeys(_NULL),
}
_FLOAT = re.compile(r"[-+]?(?:\.[0-9]+|[0-9]+(?:\.[0-9]*)?)(?:[eE][-+]?[0-9]+)?")
_TAG: Final = "tag:yaml.org,2002:"
_PLAIN: Final = "plain"


class YamlSyntaxError(ValueError):
    """The input is not valid YAML. The message gives the line and the reason."""


class _Loader(getattr(yaml, "CSafeLoader", yaml.SafeLoader)):  # type: ignore[misc]  # tabs need libyaml
    """A YAML loader that builds strings, numbers, booleans, lists and mappings. Unknown tags are ignored."""

    yaml_constructors: dict[Any, Any] = {}  # noqa: RUF012  # PyYAML requires this name and type
    convert_scalar: Callable[[str], Any]

    def resolve(self, kind: Any, value: Any, implicit: Any) -> Any:
        if kind is yaml.ScalarNode and implicit[0]:
            return _TAG + "merge" if value == "<<" else _PLAIN
        return super().resolve(kind, value, implicit)


def _construct(loader: Any, node: Any) -> Any:
    if isinstance(node, yaml.MappingNode):
        loader.flatten_mapping(node)  # adds the keys that << merges in
        return {_mapping_key(loader, key): loader.construct_object(value, deep=True) for key, value in node.value}
    if isinstance(node, yaml.SequenceNode):
        return loader.construct_sequence(node, deep=True)
    return loader.construct_scalar(node)


def _mapping_key(loader: Any, node: Any) -> str | bytes:
    if not isinstance(node, yaml.ScalarNode):  # for example, an unexpanded {{ a.template }}
        raise yaml.constructor.ConstructorError(None, None, "invalid map key", node.start_mark)
    key = loader.construct_object(node)
    return key if isinstance(key, (str, bytes)) else go_json(key).decode()


def _construct_plain(loader: Any, node: Any) -> Any:
    return loader.convert_scalar(loader.construct_scalar(node))


_Loader.add_constructor(None, _construct)
_Loader.add_constructor(_TAG + "binary", yaml.SafeLoader.construct_yaml_binary)
for _tag in (_PLAIN, *(_TAG + name for name in ("bool", "int", "float", "null"))):
    _Loader.add_constructor(_tag, _construct_plain)


def _convert_scalar(text: str) -> Any:
    """Convert an unquoted YAML scalar to None, a boolean, a number or a string.

    A timestamp, a date or a base-60 number such as ``1:30`` stays a string.
    """
    if text in _WORDS:
        return _WORDS[text]
    if text[0] not in "+-.0123456789":
        return text
    digits = text.replace("_", "")
    for read in (parse_int, parse_uint):
        with suppress(ValueSyntaxError):
            return read(digits)
    number = float(digits) if _FLOAT.fullmatch(digits) else float("inf")
    return text if number in (float("inf"), float("-inf")) else number


class PlainScalar(str):
    """A plain (unquoted) scalar, exactly as it was written."""

    __slots__ = ()


def parse_yaml(data: bytes) -> Any:
    """Parse YAML or JSON, and return the first document.

    Raises YamlSyntaxError if the data is neither valid JSON nor valid YAML.
    """
    with suppress(ValueError, RecursionError):
        return _parse_json(data)
    return next(_documents(data, _convert_scalar), None)


def parse_documents(data: bytes) -> list[Any]:
    """Parse YAML or JSON, and return all documents. Raises YamlSyntaxError if the data is invalid."""
    with suppress(ValueError, RecursionError):
        return [_parse_json(data)]
    return list(_documents(data, _convert_scalar))


def parse_as_written(data: bytes) -> list[Any]:
    """Parse YAML or JSON, and return all documents without interpreting their unquoted values.

    JSON numbers and plain (unquoted) YAML scalars are returned as PlainScalar objects.

    Raises YamlSyntaxError if the data is neither valid JSON nor valid YAML.
    """
    with suppress(ValueError, RecursionError):
        return [_parse_json(data, PlainScalar)]
    return list(_documents(data, PlainScalar))


def _documents(data: bytes, convert_scalar: Callable[[str], Any]) -> Iterator[Any]:
    """Yield each YAML document in ``data``. Each unquoted scalar is converted by calling ``convert_scalar(text)``."""
    loader = _Loader(data)
    loader.convert_scalar = convert_scalar
    try:
        while loader.check_data():
            yield loader.get_data()
    except yaml.YAMLError as error:
        raise YamlSyntaxError(_error_message(error)) from None
    finally:
        loader.dispose()


def _error_message(error: yaml.YAMLError) -> str:
    if isinstance(error, yaml.reader.ReaderError):
        return str(error.reason)
    mark = getattr(error, "problem_mark", None)
    where = f"line {mark.line + 1}: " if mark else ""
    return where + str(getattr(error, "problem", None) or error)


def _parse_json(data: bytes, number: Callable[[str], Any] | None = None) -> Any:
    found = json.loads(data, parse_constant=_reject_constant, parse_int=number, parse_float=number)
    go_json(found)  # rejects unpaired surrogates
    return found


def _reject_constant(constant: str) -> Any:
    raise ValueError(f"{constant} is not valid JSON")
