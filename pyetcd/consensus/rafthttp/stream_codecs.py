"""Encodes and decodes the two peer streams (docs/protocol/peers.md#streams).

The ``message`` stream carries any Raft message. The ``msgapp`` stream carries only append messages (MsgApp).

On the ``msgapp`` stream, an append message has a full form and a short form. The short form is allowed only if the
entries directly follow the entries of the previous message. pyetcd reads both forms but always writes the full form,
which costs 30 more bytes per message. In return, the sender does not have to parse each encoded message to find out
whether the short form is allowed.
"""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.consensus.rafthttp.message import log_end
from pyetcd.consensus.rafthttp.read_buffer import Decoder
from pyetcd.pb.varint import varint

MAX_MESSAGE_BYTES = 512 << 20
"""The maximum size of a message in bytes."""
APPEND_HEARTBEAT = b"\x00"
MESSAGE_HEARTBEAT = b"\x00\x00\x00\x00\x00\x00\x00\x02\x08\x08"
_HEARTBEAT = b"\x08\x08"
_SHORT_FORM, _FULL_FORM = 1, 2

Deliver = Callable[[bytes], object]


def encode_append(message: bytes) -> bytes:
    """Encode an append message for the ``msgapp`` stream."""
    return b"\x02%b%b" % (len(message).to_bytes(8), message)


def encode_message(message: bytes) -> bytes:
    """Encode a Raft message for the ``message`` stream."""
    return len(message).to_bytes(8) + message


def is_link_heartbeat(message: bytes) -> bool:
    """Return whether this message is a link heartbeat, whose only purpose is to keep the stream open.

    Do not pass a link heartbeat to Raft. The heartbeat has no sender ID, so Raft would record member 0 as the leader.
    """
    return message.startswith(_HEARTBEAT) and message[2:4] in (b"", b"\x10\x00")


def decode_messages(deliver: Deliver) -> Decoder:
    """Decode the ``message`` stream, and pass each message except link heartbeats to ``deliver``."""
    while True:
        message = yield _size((yield 8))
        if not is_link_heartbeat(message):
            deliver(message)


def decode_appends(deliver: Deliver, local: int, remote: int) -> Decoder:
    """Decode the ``msgapp`` stream, and pass each append message to ``deliver`` as an encoded raftpb.Message.

    ``local`` is the ID of this member, and ``remote`` is the ID of the sender. The stream can omit these IDs from a
    message, in which case the decoder adds them.
    """
    type_and_ids = b"\x08\x03\x10%b\x18%b" % (varint(local), varint(remote))
    full_message, prefix, index = b"", _append_prefix(type_and_ids, 0), 0
    while True:
        kind = (yield 1)[0]
        if kind == _SHORT_FORM:
            if full_message:
                term, index = log_end(full_message)
                full_message, prefix = b"", _append_prefix(type_and_ids, term)
            count = int.from_bytes((yield 8))
            parts = [prefix, varint(index)]
            for _ in range(count):
                size = _size((yield 8))
                parts += b"\x3a", varint(size), (yield size)
            parts += b"\x40", varint(int.from_bytes((yield 8)))
            deliver(b"".join(parts))
            index += count
        elif kind == _FULL_FORM:
            full_message = yield _size((yield 8))
            deliver(full_message)
        elif kind:
            raise ValueError(f"unknown frame type {kind} on the MsgApp stream")


def _append_prefix(type_and_ids: bytes, term: int) -> bytes:
    """Return the start of an encoded append message (MsgApp), up to and including the tag of its ``index`` field.

    To save space, etcd can omit these leading fields from a message that directly continues the previous message on the
    stream. The decoder uses this function to restore the fields.

    Args:
        type_and_ids: The encoded fields for the message type, the recipient ID and the sender ID.
        term: The term of the previous append on the stream. It is used for both the ``term`` and ``logTerm`` fields.
    """
    return b"%b\x20%b\x28%b\x30" % (type_and_ids, varint(term), varint(term))


def _size(length: bytes) -> int:
    size = int.from_bytes(length)
    if size > MAX_MESSAGE_BYTES:
        raise ValueError(f"a Raft message of {size} bytes exceeds the limit of {MAX_MESSAGE_BYTES} bytes")
    return size
