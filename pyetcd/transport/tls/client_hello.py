"""Parses a client's TLS ClientHello message before OpenSSL receives it (RFC 8446 §4.1.2).

The server needs the fields of the message to reject some clients that OpenSSL would accept. The fields are also logged
when a client is rejected.
"""

from __future__ import annotations

import struct
from dataclasses import dataclass, field

HANDSHAKE, ALERT = 22, 21
RECORD_HEADER_SIZE = 5
_LARGEST_RECORD = 16384 + 2048
_SERVER_NAME, _ALPN, _VERSIONS = 0, 16, 43


@dataclass(frozen=True, slots=True)
class ClientHello:
    server_name: str = ""
    versions: tuple[int, ...] = ()
    """The supported TLS versions as the client lists them, newest first. 0x0303 is TLS 1.2."""
    protocols: tuple[str, ...] = ()
    has_session_id: bool = field(default=True, compare=False)
    """Whether the client may be trying to resume a session of TLS 1.2."""


def looks_like_tls(first: bytes) -> bool:
    """Return False if the first bytes of a connection cannot begin a TLS handshake. The rule is the same as in Go."""
    if first[:1] and first[0] not in (HANDSHAKE, ALERT):
        return False
    return len(first) < 2 or first[1] < 0x10


def hello_size(first: bytes) -> int | None:
    """Return the size in bytes of the TLS record at the start of ``first``, or None if its header is incomplete."""
    if len(first) < RECORD_HEADER_SIZE:
        return None
    length: int = struct.unpack_from(">H", first, 3)[0]
    return RECORD_HEADER_SIZE + min(length, _LARGEST_RECORD)


def read_hello(first: bytes) -> ClientHello:
    """Parse the ClientHello in the first TLS record of a connection.

    If the record is malformed, return an empty ClientHello, so that OpenSSL reports the error.
    """
    try:
        return _read(memoryview(first)[RECORD_HEADER_SIZE:])
    except (IndexError, struct.error, UnicodeDecodeError):
        return ClientHello()


def _read(body: memoryview) -> ClientHello:
    if body[0] != 1:
        return ClientHello()
    version = struct.unpack_from(">H", body, 4)[0]
    at = 38
    has_session_id = body[at] > 0
    at += 1 + body[at]
    at += 2 + struct.unpack_from(">H", body, at)[0]
    at += 1 + body[at]
    extensions = _extensions(body, at)
    listed = extensions.get(_VERSIONS)
    versions = _numbers(listed[1:]) if listed else tuple(range(version, 0x0300, -1))
    return ClientHello(_name(extensions.get(_SERVER_NAME)), versions, _protocols(extensions.get(_ALPN)), has_session_id)


def _extensions(body: memoryview, at: int) -> dict[int, bytes]:
    found: dict[int, bytes] = {}
    if at + 2 > len(body):
        return found
    end = at + 2 + struct.unpack_from(">H", body, at)[0]
    at += 2
    while at + 4 <= min(end, len(body)):
        kind, size = struct.unpack_from(">HH", body, at)
        found[kind] = bytes(body[at + 4 : at + 4 + size])
        at += 4 + size
    return found


def _numbers(raw: bytes) -> tuple[int, ...]:
    return struct.unpack(f">{len(raw) // 2}H", raw[: len(raw) // 2 * 2])


def _name(raw: bytes | None) -> str:
    if not raw or raw[2] != 0:
        return ""
    size: int = struct.unpack_from(">H", raw, 3)[0]
    return raw[5 : 5 + size].decode("ascii")


def _protocols(raw: bytes | None) -> tuple[str, ...]:
    found = []
    at = 2
    while raw is not None and at < len(raw):
        found.append(raw[at + 1 : at + 1 + raw[at]].decode("latin-1"))
        at += 1 + raw[at]
    return tuple(found)
