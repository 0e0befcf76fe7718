"""Encodes JSON exactly as Go does, so that pyetcd stores and logs the same bytes as etcd."""

from __future__ import annotations

import json

# Go escapes these characters so that JSON can be embedded in HTML and JavaScript.
_ESCAPES = str.maketrans({char: f"\\u{ord(char):04x}" for char in "&<>\u2028\u2029"})


def go_json(value: object) -> bytes:
    """Return compact UTF-8 JSON that keeps the field order and, as Go does, escapes &, <, >, U+2028 and U+2029."""
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False).translate(_ESCAPES).encode()
