"""Encodes and decodes the payload of a log entry, which is an InternalRaftRequest that wraps a request.

The fields are listed in docs/protocol/files.md#entry-payload. The encoder embeds the request bytes unchanged.

The encoder writes the request first and the header last. For the common requests, that is protobuf's usual ascending
field order, because the header is field 100. The decoder accepts the fields in any order.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import lru_cache
from typing import Any, Final

from google.protobuf.message import DecodeError, Message

from pyetcd.pb import raft_internal_pb2 as internal
from pyetcd.pb.lenient_parser import merge_leniently
from pyetcd.pb.rpc_pb2 import TxnRequest
from pyetcd.pb.varint import LOW14, VARINTS, WIRE_BYTES, varint
from pyetcd.state.apply import compare_and_put, put_fast_path
from pyetcd.state.apply.requests import all_operations
from pyetcd.state.auth.caller_identity import ANONYMOUS, Caller

_FIELDS: Final = {f.name: f for f in internal.InternalRaftRequest.DESCRIPTOR.fields}


TAGS: Final = {name: varint(f.number << 3 | WIRE_BYTES) for name, f in _FIELDS.items()}
_HEADER_TAG: Final = TAGS["header"]
_ID_TAG: Final = b"\x08"
_IDS_APART: Final = len(LOW14)
_PUT: Final = TAGS["put"][0]
_TXN: Final = TAGS["txn"][0]
_SHORTEST: Final = 8  # the size of a payload with a one-byte request and a one-byte ID
_match_id: Final[Callable[[bytes, int], re.Match[bytes] | None]] = re.compile(
    re.escape(_HEADER_TAG) + rb"[\x02-\x7f]\x08[\x80-\xff]{0,9}[\x00-\x7f]"
).match
"""Matches the start of a header of less than 128 bytes, up to the end of the proposal's ID."""


def encode(field: str, request: bytes, request_id: int, caller: Caller | None = None) -> bytes:
    """Wrap ``request`` in an InternalRaftRequest, and return the encoded message.

    ``field`` names the protobuf field for the request, such as "put". The header holds ``request_id`` and ``caller``.
    """
    if request_id < _IDS_APART:
        ident = _ID_TAG + varint(request_id)
    else:
        ident = _ID_TAG + LOW14[request_id % _IDS_APART] + _high_bits(request_id // _IDS_APART)
    if caller is not None:
        return _encode_for(caller, field, request, ident)
    return b"".join((TAGS[field], varint(len(request)), request, _HEADER_TAG, VARINTS[len(ident)], ident))


def normalize(request: Message) -> bytes:
    """Remove the unknown fields from ``request``, and return its standard encoding, which all parsers read alike.

    Other encodings are not safe to replicate. etcd 3.6 and earlier exit if a field has the wrong wire type, and they
    replace a repeated oneof field that other parsers merge.
    """
    request.DiscardUnknownFields()
    if isinstance(request, TxnRequest):
        for kind, op in all_operations(request):
            if kind == "request_txn":  # DiscardUnknownFields stops at a fixed depth.
                op.DiscardUnknownFields()
    return request.SerializeToString()


@lru_cache(maxsize=4)
def _high_bits(number: int) -> bytes:
    """Encode the high bits of a request ID as varint bytes.

    The result is cached, because request IDs are sequential and thousands of consecutive IDs have the same high bits.
    """
    return varint(number)


def _encode_for(caller: Caller, field: str, request: bytes, ident: bytes) -> bytes:
    name = caller.username.encode()
    if name:
        ident += b"\x12" + varint(len(name)) + name
    if caller.revision:
        ident += b"\x18" + varint(caller.revision)
    return b"".join((TAGS[field], varint(len(request)), request, _HEADER_TAG, varint(len(ident)), ident))


def _parse(data: bytes) -> internal.InternalRaftRequest:
    try:
        return internal.InternalRaftRequest.FromString(data)
    except (DecodeError, UnicodeDecodeError):
        envelope = internal.InternalRaftRequest()
        merge_leniently(envelope, data)
        return envelope


def decode(data: bytes) -> tuple[str, Any, Caller]:
    """Decode an entry's payload, and return the request type (such as "put"), the request and the user's identity.

    Raises ValueError if the payload contains no request. A healthy member never writes such an entry.
    """
    message = _parse(data)
    for descriptor, value in message.ListFields():
        if descriptor.name not in ("header", "ID"):
            header = message.header
            return descriptor.name, value, Caller(header.username, header.auth_revision)
    raise ValueError(f"a Raft log entry contains no request in its {len(data)} bytes")


def decode_to_apply(data: bytes) -> tuple[str, Any, Caller]:
    """Decode an entry's payload, and return ``(field name, request, caller)``.

    This function is faster than ``decode`` for the two most frequent writes: a simple Put, and the compare-and-put
    transaction that Kubernetes sends. It mainly benefits followers, because the member that proposed an entry normally
    still has the parsed request.
    """
    size = len(data)
    if size < _SHORTEST or (data[0] != _PUT and data[0] != _TXN):
        return decode(data)
    start, length = 2, data[1]
    if length > 0x7F:
        if data[2] > 0x7F:
            return decode(data)
        start, length = 3, length - 0x80 + (data[2] << 7)
    end = start + length
    header = _match_id(data, end)
    if header is None or end + 3 + data[end + 2] != size:
        return decode(data)
    is_put = data[0] == _PUT
    request = put_fast_path.parse(data[start:end]) if is_put else compare_and_put.parse(data[start:end])
    if request is None:
        return decode(data)
    after_id = header.end()
    return "put" if is_put else "txn", request, ANONYMOUS if after_id == size else _caller(data[after_id:])


@lru_cache(maxsize=64)
def _caller(fields: bytes) -> Caller:
    """Return the user that a RequestHeader identifies.

    ``fields`` is the encoded RequestHeader without its leading request ID field.
    """
    header = _parse(_HEADER_TAG + varint(len(fields)) + fields).header
    return Caller(header.username, header.auth_revision)
