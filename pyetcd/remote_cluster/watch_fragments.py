"""Split a large watch response into fragments while it arrives, so that it is never in memory as a whole.

One response can have 1,000 revisions of any size. etcd can split it too, but needs quadratic time in the number of
events, which is minutes for one large deletion.
"""

from __future__ import annotations

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.varint import checked_varint
from pyetcd.transport.http2.frames import PREFIX

FRAGMENT_BYTES = 1 << 20
VARINT, LENGTH_DELIMITED = 0, 2
EVENT_TAG = rpc.WatchResponse.EVENTS_FIELD_NUMBER << 3 | LENGTH_DELIMITED
MAX_FIELD_PREFIX = 15  # The size of a tag and a varint.
IS_FRAGMENT = rpc.WatchResponse(fragment=True).SerializeToString()


class FragmentingReader:
    """Turns the bytes of a gRPC stream into encoded WatchResponses. Each fragment has at least one event."""

    def __init__(self) -> None:
        self._buffer = bytearray()
        self._remaining = 0  # The bytes of the large response that have not been parsed yet.
        self._head = bytearray()  # The fields other than events, which each fragment repeats.
        self._events = bytearray()

    def feed(self, data: bytes) -> None:
        self._buffer += data

    def next(self) -> bytes | None:
        """Return the next response, or None if more bytes are needed. Raises ValueError for an invalid stream."""
        buffer = self._buffer
        if not self._remaining:
            if len(buffer) < PREFIX.size:
                return None
            is_compressed, length = PREFIX.unpack_from(buffer)
            if is_compressed:
                raise ValueError("the response is compressed, which the client did not request")
            if length <= FRAGMENT_BYTES:
                end = PREFIX.size + length
                return bytes(self._take(end)[PREFIX.size :]) if len(buffer) >= end else None
            del buffer[: PREFIX.size]
            self._remaining, self._head = length, bytearray()
        return self._next_fragment()

    def _next_fragment(self) -> bytes | None:
        while self._remaining:
            if len(self._buffer) < min(self._remaining, MAX_FIELD_PREFIX):
                return None
            tag, size = self._next_field()
            if tag == EVENT_TAG and len(self._events) >= FRAGMENT_BYTES:
                return self._finish(IS_FRAGMENT)
            if len(self._buffer) < size:
                return None
            (self._events if tag == EVENT_TAG else self._head).extend(self._take(size))
            self._remaining -= size
        return self._finish(b"")

    def _next_field(self) -> tuple[int, int]:
        """Return the tag and the total size of the field at the start of the buffer."""
        prefix = bytes(self._buffer[:MAX_FIELD_PREFIX])
        tag, at = checked_varint(prefix, 0)
        value, at = checked_varint(prefix, at)
        size = at + value if tag & 7 == LENGTH_DELIMITED else at
        if tag & 7 not in (VARINT, LENGTH_DELIMITED) or not 0 < size <= self._remaining:
            raise ValueError(f"field {tag >> 3} of a watch response is invalid")
        return tag, size

    def _take(self, size: int) -> bytearray:
        part = self._buffer[:size]
        del self._buffer[:size]
        return part

    def _finish(self, flag: bytes) -> bytes:
        events, self._events = self._events, bytearray()
        return b"".join((self._head, flag, events))
