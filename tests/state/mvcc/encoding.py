"""Encodes a KeyValue field by field. The store has a faster encoder for each case (key_value_codec.py)."""

from __future__ import annotations

from pyetcd.pb.varint import varint


def encode_kv(key: bytes, create: int, mod: int, version: int, value: bytes, lease: int = 0) -> bytes:
    """Return the encoded KeyValue of a live key. ``create``, ``mod`` and ``version`` must be at least 1."""
    assert key and create > 0 and mod > 0 and version > 0
    numbers = b"\x10" + varint(create) + b"\x18" + varint(mod) + b"\x20" + varint(version)
    tail = b"\x2a" + varint(len(value)) + value if value else b""
    if lease:
        tail += b"\x30" + varint(lease)
    return b"".join((b"\x0a" + varint(len(key)), key, numbers, tail))
