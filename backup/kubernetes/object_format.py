"""Format the Kubernetes objects that are stored in etcd as YAML, as ``kubectl get -o yaml`` does."""

from __future__ import annotations

from typing import Any

import yaml

from .protobuf_objects import Object

ENCRYPTED = b"k8s:enc:"
"""An encrypted value has the form ``k8s:enc:PROVIDER:v1:KEY_NAME:DATA``."""
LINE_WIDTH = 1 << 30
"""Long lines are not folded, so that a changed value is one line in a diff."""


class _Dumper(getattr(yaml, "CSafeDumper", yaml.SafeDumper)):  # type: ignore[misc]
    """A YAML dumper that writes multiline strings as literal blocks."""


def _represent_string(dumper: yaml.SafeDumper, text: str) -> yaml.ScalarNode:
    return dumper.represent_scalar("tag:yaml.org,2002:str", text, style="|" if "\n" in text else None)


_Dumper.add_representer(str, _represent_string)


def is_object(value: Any) -> bool:
    """Return whether a parsed JSON value is a Kubernetes object."""
    return (
        isinstance(value, dict)
        and isinstance(value.get("metadata"), dict)
        and all(isinstance(value.get(name), str) for name in ("apiVersion", "kind"))
    )


def yaml_lines(fields: Object) -> list[str]:
    """Format a Kubernetes object as lines of YAML, without ``managedFields``.

    Raises RecursionError if the object is nested too deeply. With the C implementation of PyYAML, raises ValueError if
    a string cannot be encoded as UTF-8.
    """
    metadata = {name: value for name, value in fields.get("metadata", {}).items() if name != "managedFields"}
    text = yaml.dump({**fields, "metadata": metadata}, Dumper=_Dumper, allow_unicode=True, width=LINE_WIDTH)
    return text.removesuffix("\n").split("\n")
