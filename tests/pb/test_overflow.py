"""Varints of more than 64 bits are detected at any position, also in messages that consist mostly of values."""

from __future__ import annotations

import pytest

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb import varint_overflow
from pyetcd.pb.varint_overflow import overflows

LARGEST = b"\xff" * 9 + b"\x01"
TOO_LARGE = b"\xff" * 9 + b"\x02"
VALUES = [b"", b"v" * 10_000, TOO_LARGE * 1000]


@pytest.mark.parametrize("value", VALUES, ids=["no value", "text", "a value that resembles an overflow"])
def test_varint_overflow_is_detected_in_a_put_request_and_in_a_transaction(value: bytes) -> None:
    put = rpc.PutRequest(key=b"k", value=value).SerializeToString()
    for lease, found in ((LARGEST, False), (TOO_LARGE, True)):
        body = b"\x18" + lease + put + b"\x18" + lease
        assert overflows(body, rpc.PutRequest) is found
        inner = b"\x12" + bytes((len(body) & 0x7F | 0x80, len(body) >> 7 & 0x7F | 0x80, len(body) >> 14)) + body
        outer = b"\x12" + bytes((len(inner) & 0x7F | 0x80, len(inner) >> 7 & 0x7F | 0x80, len(inner) >> 14)) + inner
        assert overflows(outer, rpc.TxnRequest) is found


def test_varint_overflow_is_detected_after_thousands_of_fields() -> None:
    many = rpc.TxnRequest(compare=[rpc.Compare(key=b"%d" % number) for number in range(3000)]).SerializeToString()
    assert overflows(many + b"\x20" + TOO_LARGE, rpc.TxnRequest)
    assert not overflows(many + b"\x20" + LARGEST, rpc.TxnRequest)


@pytest.mark.parametrize("depth", [0, 1, 40])
def test_varint_overflow_is_detected_in_an_unknown_field_of_a_nested_transaction(depth):
    request = inner = rpc.TxnRequest()
    for _ in range(depth):
        inner = inner.success.add().request_txn
    inner.MergeFromString(b"\x20" + LARGEST)
    body = request.SerializeToString()
    assert not overflows(body, rpc.TxnRequest)
    assert overflows(body.replace(LARGEST, TOO_LARGE), rpc.TxnRequest)


def test_varint_overflow_check_does_not_scan_the_contents_of_a_large_bytes_field(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Scanning the value would take 11 ms per megabyte."""
    read = 0
    number = varint_overflow._number

    def counted(body: memoryview, at: int) -> tuple[int, int]:
        nonlocal read
        read += 1
        return number(body, at)

    class Untouched(bytes):
        def translate(self, *_: object) -> bytes:  # type: ignore[override]
            raise AssertionError("the check scanned every byte of the value")

    monkeypatch.setattr(varint_overflow, "_number", counted)
    body = Untouched(rpc.PutRequest(key=b"k", value=b"\xff" * 1_000_000, lease=-1).SerializeToString())
    assert not overflows(body, rpc.PutRequest)
    assert read < 10
