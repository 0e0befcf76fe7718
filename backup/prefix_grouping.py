"""Group keys by prefix for statistics."""

from __future__ import annotations

from .value_format import format_key

PARTS = 2
"""The number of slash-separated key components that form a prefix, as in /registry/pods."""
NO_SLASH = "(no slash)"


def prefix_for_key(key: bytes) -> str:
    """Return the prefix that a key is grouped under in statistics.

    Kubernetes keys are grouped by resource type. For example, ``/registry/pods/default/web`` has the prefix
    ``/registry/pods``.
    """
    return format_key(group_of(key)[:-1]) or NO_SLASH


def group_of(key: bytes, depth: int = 0) -> bytes:
    """Return the key up to the slash after ``depth`` components, or up to its last slash if it has fewer.

    A ``depth`` of 0 selects the groups of ``prefix_for_key``.
    """
    components = key.split(b"/", (depth or PARTS) + (key[:1] == b"/"))
    if not depth and key[:10] == b"/registry/" and b"." in components[2]:
        return group_of(key, PARTS + 1)
    return key[: len(key) - len(components[-1])]
