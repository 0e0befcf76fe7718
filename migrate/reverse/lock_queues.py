"""Recognize the keys of locks and elections. Their candidates share a prefix, and are ordered by create revision."""

from __future__ import annotations

from collections.abc import Iterable

from pyetcd.pb import kv_pb2 as kvpb


def is_candidate(kv: kvpb.KeyValue) -> bool:
    """Return whether the key is named after its lease, as etcd and its client libraries name a candidate."""
    if not kv.lease:
        return False
    name = kv.key.rpartition(b"/")[2].lower().lstrip(b"0")
    return name in (b"%x" % kv.lease, b"%d" % kv.lease)


def parent(key: bytes) -> bytes:
    """Return the key up to its last slash."""
    return key[: key.rfind(b"/") + 1]


def group_queues(keys: Iterable[bytes]) -> list[list[bytes]]:
    """Group keys by their parent. A lock also waits for the candidates of locks that are nested in its prefix."""
    queues: dict[bytes, list[bytes]] = {}
    outermost = b""
    for key in sorted(keys, key=parent):
        if not (outermost and key.startswith(outermost)):
            outermost = parent(key)
        queues.setdefault(outermost, []).append(key)
    return list(queues.values())
