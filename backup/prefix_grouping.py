"""Group keys by prefix for statistics."""

from __future__ import annotations

from .value_format import format_key

PARTS = 2
"""The number of slash-separated key components that form a prefix, as in /registry/pods."""


def prefix_for_key(key: bytes) -> str:
    """Return the prefix that a key is grouped under in statistics.

    Kubernetes keys are grouped by resource type. For example, ``/registry/pods/default/web`` has the prefix
    ``/registry/pods``.
    """
    text = format_key(key)
    components = text.split("/")
    has_api_group = text.startswith("/registry/") and "." in components[2]
    return "/".join(components[:-1][: PARTS + text.startswith("/") + has_api_group]) or "(no slash)"
