"""Nested transactions are accepted up to etcd's depth limit. Deeper transactions are rejected without a crash."""

from __future__ import annotations

import pytest
from google.protobuf.message import DecodeError

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.nesting_limit import MAX_DEPTH, MAX_OPS, depth, parse_txn
from pyetcd.pb.varint import varint
from pyetcd.state.apply import entry_codec


def nested(levels: int) -> bytes:
    heads: list[bytes] = []
    size = 0
    for _ in range(levels):
        op = b"\x22" + varint(size)
        size += len(op)
        branch = b"\x12" + varint(size)
        size += len(branch)
        heads.append(branch + op)
    return b"".join(reversed(heads))


@pytest.mark.parametrize("levels", [1, 49, 60, 128, 1000, MAX_DEPTH - 1])
def test_nested_transaction_is_parsed_if_its_depth_is_within_the_etcd_limit(levels: int) -> None:
    assert depth(nested(levels)) == levels + 1
    message = parse_txn(rpc.TxnRequest, nested(levels))
    for _ in range(levels):
        message = message.success[0].request_txn
    assert not message.success


@pytest.mark.parametrize("levels", [MAX_DEPTH + 1, 30_000, 200_000])
def test_transaction_is_rejected_if_it_exceeds_the_nesting_limit(levels: int) -> None:
    with pytest.raises(DecodeError):
        parse_txn(rpc.TxnRequest, nested(levels))


def test_malformed_transaction_raises_decode_error_even_if_it_also_has_too_many_operations() -> None:
    with pytest.raises(DecodeError):
        parse_txn(rpc.TxnRequest, b"\x12\x00" * (2 * MAX_OPS) + b"\xff")


def test_unterminated_varint_is_rejected_after_ten_bytes() -> None:
    """Without the limit, a request of one megabyte would take a minute to parse."""
    with pytest.raises(DecodeError, match="malformed varint at byte 0"):
        parse_txn(rpc.TxnRequest, b"\xff" * 11 + b"\x01")


def test_deeply_nested_transaction_round_trips_through_a_log_entry() -> None:
    field, message, _ = entry_codec.decode(entry_codec.encode("txn", nested(100), 7))
    assert field == "txn" and len(message.success) == 1
