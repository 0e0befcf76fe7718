"""The fast path for plain puts parses requests as protobuf does, and declines all other requests."""

from __future__ import annotations

import pytest
from google.protobuf.message import DecodeError
from hypothesis import given
from hypothesis import strategies as st

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.apply.put_fast_path import parse

FIELDS = ("key", "value", "lease", "prev_kv", "ignore_value", "ignore_lease")
values = st.binary(min_size=1, max_size=40) | st.sampled_from([bytes(n) for n in (127, 128, 129, 16383, 16384)])
puts = st.builds(
    rpc.PutRequest,
    key=st.binary(min_size=1, max_size=130),
    value=values,
    lease=st.just(0) | st.integers(0, (1 << 63) - 1),
)


@given(puts)
def test_fast_parser_agrees_with_protobuf_on_a_put_with_a_small_key_and_value(r: rpc.PutRequest) -> None:
    """The fast parser returns None for a larger key or value."""
    put = parse(r.SerializeToString())
    if len(r.key) < 128 and len(r.value) < 1 << 21:
        assert put is not None
        assert [getattr(put, name) for name in FIELDS] == [getattr(r, name) for name in FIELDS]
        assert put.ByteSize() == r.ByteSize()
    else:
        assert put is None


@pytest.mark.parametrize("lease", [0, 7])
def test_fast_parser_accepts_a_value_only_if_its_length_fits_in_three_bytes(lease):
    largest = rpc.PutRequest(key=b"k", value=b"v" * ((1 << 21) - 1), lease=lease)
    put = parse(largest.SerializeToString())
    assert (put.value, put.lease) == (largest.value, lease)
    assert parse(rpc.PutRequest(key=b"k", value=bytes(1 << 21), lease=lease).SerializeToString()) is None


def test_fast_parser_declines_a_put_that_ends_inside_the_length_of_its_value():
    body = rpc.PutRequest(key=b"k", value=bytes(20_000)).SerializeToString()
    assert [parse(body[:size]) for size in range(10)] == [None] * 10


@pytest.mark.parametrize(
    "r",
    [
        rpc.PutRequest(),
        rpc.PutRequest(key=b"k"),
        rpc.PutRequest(value=b"v"),
        rpc.PutRequest(key=b"k", value=b"v", lease=-1),
        rpc.PutRequest(key=b"k", value=b"v", prev_kv=True),
        rpc.PutRequest(key=b"k", value=b"v", lease=7, prev_kv=True),
        rpc.PutRequest(key=b"k", value=b"v", ignore_lease=True),
        rpc.PutRequest(key=b"k", lease=7, ignore_value=True),
    ],
)
def test_fast_path_is_not_used_for_puts_that_need_full_parsing(r: rpc.PutRequest) -> None:
    assert parse(r.SerializeToString()) is None


@given(puts, st.data())
def test_fast_path_either_returns_none_for_a_corrupt_put_or_parses_it_as_protobuf_does(
    r: rpc.PutRequest, data: st.DataObject
) -> None:
    body = bytearray(r.SerializeToString())
    for _ in range(data.draw(st.integers(1, 3))):
        body[data.draw(st.integers(0, min(len(body), 200) - 1))] = data.draw(st.integers(0, 255))
    broken = bytes(body[: data.draw(st.sampled_from([len(body), len(body) - 1, len(body) // 2]))])
    put = parse(broken)
    if put is None:
        return
    try:
        read = rpc.PutRequest.FromString(broken)
    except DecodeError:
        raise AssertionError(f"the fast path accepted a request that protobuf rejects: {broken.hex()}") from None
    assert [getattr(put, name) for name in FIELDS] == [getattr(read, name) for name in FIELDS]
