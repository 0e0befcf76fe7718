"""The prefix under which a key is counted."""

from __future__ import annotations

from .readable import shown_key

PARTS = 2
"""So many pieces of a key between slashes name its place: /registry/pods."""


def place_of(key: bytes) -> str:
    """Return the part of the key space that a key is in; for Kubernetes that is its resource."""
    text = shown_key(key)
    pieces = text.split("/")
    has_api_group = text.startswith("/registry/") and "." in pieces[2]
    return "/".join(pieces[:-1][: PARTS + text.startswith("/") + has_api_group]) or "(no slash)"
