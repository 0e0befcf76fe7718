"""Encodes WatchResponse messages (docs/protocol/watch.md#events).

A response consists of the header, the watch ID, status fields such as ``created`` and ``canceled``, and the events, in
that order. The caller passes in the header already encoded. Each event is encoded once and shared by all of its
watchers. Only the ID differs between watchers.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from typing import Final

from pyetcd.pb.varint import read_varint, varint
from pyetcd.state.mvcc.range_types import Change
from pyetcd.state.mvcc.response_chunks import is_pause
from pyetcd.state.mvcc.value_loader import READ_ROWS, ValueLoader

STREAM_WIDE: Final = -1
"""The watch ID in responses to rejected create requests, and in progress notifications for the entire stream."""

# The field tags of WatchResponse and Event. Flags include their value.
_WATCH_ID: Final = b"\x10"
_CREATED: Final = b"\x18\x01"
_CANCELED: Final = b"\x20\x01"
_COMPACT_REVISION: Final = b"\x28"
_CANCEL_REASON: Final = b"\x32"
_FRAGMENT: Final = b"\x38\x01"
_EVENT: Final = b"\x5a"
_DELETE: Final = b"\x08\x01"
_PREV_KV: Final = b"\x1a"


def _int_field(tag: bytes, number: int) -> bytes:
    return tag + varint(number) if number else b""


def id_field(watch_id: int) -> bytes:
    """Encode the ``watch_id`` field. The result is empty for ID 0, because proto3 omits zero values."""
    return _int_field(_WATCH_ID, watch_id)


def event(change: Change) -> bytes:
    """Encode a change as an item of WatchResponse.events (field 11), without prev_kv."""
    # The KeyValue already has the tag and length of Event.kv (field 2), so it is used as it is.
    kv = change.kv
    size = len(kv)
    if change.deleted:
        return _EVENT + varint(size + 2) + _DELETE + kv
    return _EVENT + varint(size) + kv


def event_with_prev(change: Change) -> bytes:
    """Encode a change as an item of WatchResponse.events (field 11), with prev_kv.

    As in etcd, a put that creates the key has no prev_kv.
    """
    prev = change.prev
    if prev is None or (change.created and not change.deleted):
        return event(change)
    kind = _DELETE if change.deleted else b""
    # Field 3 of Event has the same framing as field 2, except for the tag.
    return b"".join((_EVENT, varint(len(kind) + len(change.kv) + len(prev)), kind, change.kv, _PREV_KV, prev[1:]))


def created(header: bytes, watch_id: int) -> bytes:
    return header + id_field(watch_id) + _CREATED


def canceled(header: bytes, watch_id: int, reason: str = "") -> bytes:
    text = reason.encode()
    return header + id_field(watch_id) + _CANCELED + (_CANCEL_REASON + varint(len(text)) + text if text else b"")


def rejected(header: bytes, reason: str) -> bytes:
    """Encode the response to a rejected create request, with both ``created`` and ``canceled`` set and watch ID -1."""
    text = reason.encode()
    return header + id_field(STREAM_WIDE) + _CREATED + _CANCELED + _CANCEL_REASON + varint(len(text)) + text


def compacted(header: bytes, watch_id: int, compact_revision: int) -> bytes:
    """Encode the watch response that cancels a watcher because the revision that it needs has been compacted.

    As in etcd, the response has no cancel reason, and the caller must pass a ``header`` whose revision is 0.
    """
    return header + id_field(watch_id) + _CANCELED + _int_field(_COMPACT_REVISION, compact_revision)


def progress(header: bytes, watch_id: int) -> bytes:
    return header + id_field(watch_id)


def peek(body: bytes) -> tuple[bytes, bool]:
    """Return the ``id_field`` of a response that is not a fragment, and whether the response has events."""
    size, start = read_varint(body, 1)
    end = start = start + size
    if body[start : start + 1] == _WATCH_ID:
        end = read_varint(body, start + 1)[1]
    return body[start:end], body[end : end + 1] == _EVENT


def fragment_pieces(
    header_and_id: bytes, pieces: Sequence[bytes], piece_ends: Sequence[int], event_ends: Sequence[int], limit: int
) -> Iterator[tuple[int, list[bytes]]]:
    """Yield a watch response in fragments, each as its size and its pieces, without visiting every event.

    ``header_and_id`` holds the encoded fields with which every fragment begins. A response that is below ``limit``
    bytes or has only one event is not split. An event that exceeds the limit gets its own oversized fragment.

    ``piece_ends`` and ``event_ends`` have the offset at which each piece and each event ends. A piece is cut only
    between two events. A ``limit`` of 0 means no limit.
    """
    size = len(header_and_id) + (event_ends[-1] if event_ends else 0)
    if not limit or len(event_ends) < 2 or size < limit:
        yield size, [header_and_id, *pieces]
        return
    room = limit - len(header_and_id) - len(_FRAGMENT)
    sent = offset = 0  # the number of events in earlier fragments, and their size
    while sent < len(event_ends):
        sent = bisect_left(event_ends, offset + room, sent + 1)
        end = event_ends[sent - 1]
        first, last = bisect_left(piece_ends, offset + 1), bisect_left(piece_ends, end)
        part = list(pieces[first : last + 1])
        if end < piece_ends[last]:
            part[-1] = part[-1][: end - piece_ends[last]]
        part[0] = part[0][offset - (piece_ends[first - 1] if first else 0) :]
        head = header_and_id + _FRAGMENT if sent < len(event_ends) else header_and_id
        yield len(head) + end - offset, [head, *part]
        offset = end


def with_previous_values(reader: ValueLoader, pieces: list[bytes]) -> Iterator[bytes]:
    """Yield and free the ``pieces`` of a response. Each reference is replaced with its ``prev_kv`` field."""
    at = 0
    while at < len(pieces):
        parts = reader.load(pieces[at : at + 2 * READ_ROWS], True)
        part = next(parts)
        if is_pause(part):
            yield part[0]
            part = next(parts)
        for loaded in part:
            yield loaded if loaded is pieces[at] else _PREV_KV + loaded[1:]
            pieces[at] = b""
            at += 1


class SharedEvent:
    """Caches the encoded watch event for one change, so that all watchers can share the same bytes.

    There are two encodings, one with ``prev_kv`` and one without. Each encoding is built on first use.
    """

    __slots__ = ("_bare", "_with_prev", "change")

    def __init__(self, change: Change, bare: bytes | None = None) -> None:
        self.change = change
        self._bare = bare
        self._with_prev: bytes | None = None

    def encoded(self, with_prev: bool) -> bytes:
        if with_prev:
            if self._with_prev is None:
                self._with_prev = event_with_prev(self.change)
            return self._with_prev
        if self._bare is None:
            self._bare = event(self.change)
        return self._bare
