"""Splits the body of a watch response into events, and encodes the event that expires a watch."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import NamedTuple

from pyetcd.testing.kubernetes.proxy.encodings import PROTOBUF, parse_text, protobuf_field, read_metadata

INJECTED = "injected by --explore-faults"


def status_object(code: int, reason: str) -> dict[str, object]:
    header = {"kind": "Status", "apiVersion": "v1", "metadata": {}}
    return {**header, "status": "Failure", "message": INJECTED, "reason": reason, "code": code}


class WatchEvent(NamedTuple):
    frame: bytes
    type: str
    metadata: dict[str, str]


class WatchStream:
    """JSON events are separated by line breaks. Each protobuf event follows its length in four bytes."""

    def __init__(self, is_protobuf: bool) -> None:
        self._is_protobuf = is_protobuf
        self._buffer = bytearray()

    def feed(self, data: bytes) -> Iterator[WatchEvent]:
        searched = len(self._buffer)
        self._buffer += data
        while 0 < (end := self._frame_end(searched)) <= len(self._buffer):
            frame, searched = bytes(self._buffer[:end]), 0
            del self._buffer[:end]
            yield self._decode(frame)

    def _frame_end(self, searched: int) -> int:
        return 4 + int.from_bytes(self._buffer[:4]) if self._is_protobuf else self._buffer.find(b"\n", searched) + 1

    def _decode(self, frame: bytes) -> WatchEvent:
        if self._is_protobuf:
            metadata = read_metadata(protobuf_field(frame[4:], 2, 1))
            return WatchEvent(frame, protobuf_field(frame[4:], 1).decode(), metadata or {})
        match parse_text(frame):
            case {"type": str(kind), "object": {"metadata": dict(found)}}:
                return WatchEvent(frame, kind, found)
        return WatchEvent(frame, "", {})

    def expiry(self) -> bytes:
        if not self._is_protobuf:
            return json.dumps({"type": "ERROR", "object": status_object(410, "Expired")}).encode() + b"\n"
        code = b"\x30\x9a\x03"  # Field 6 is 410.
        status = _fields(b"", b"Failure", INJECTED.encode(), b"Expired") + code
        event = _fields(b"ERROR", _fields(PROTOBUF + _fields(_fields(b"v1", b"Status"), status)))
        return len(event).to_bytes(4) + event


def _fields(*values: bytes) -> bytes:
    """Encode values of less than 128 bytes as the protobuf fields 1, 2 and so on."""
    return b"".join(bytes([number << 3 | 2, len(value)]) + value for number, value in enumerate(values, 1))
