"""The custom KeyValue encoder is compared with protobuf."""

from __future__ import annotations

import hypothesis.strategies as st
import pytest
from hypothesis import given

from pyetcd.pb import kv_pb2
from pyetcd.state.mvcc import key_value_codec, revision
from tests.state.mvcc.encoding import encode_kv

numbers = st.one_of(st.integers(1, 300), st.integers(1, 1 << 30), st.integers(1, (1 << 63) - 1))
keys = st.one_of(st.binary(min_size=1, max_size=40), st.binary(min_size=120, max_size=140), st.just(b"k" * 20_000))
values = st.one_of(st.binary(max_size=40), st.binary(min_size=120, max_size=400), st.just(b"v" * 20_000))
leases = st.one_of(st.just(0), st.integers(-(1 << 63), (1 << 63) - 1))


@given(key=keys, create=numbers, mod=numbers, version=numbers, value=values, lease=leases)
def test_key_value_encoding_matches_protobuf(
    key: bytes, create: int, mod: int, version: int, value: bytes, lease: int
) -> None:
    message = kv_pb2.KeyValue(
        key=key, create_revision=create, mod_revision=mod, version=version, value=value, lease=lease
    )
    body = encode_kv(key, create, mod, version, value, lease)
    assert body == message.SerializeToString()
    framed = key_value_codec.frame(body)
    assert key_value_codec.body_of(framed) == body and key_value_codec.key_of_body(body) == key
    assert key_value_codec.decode(framed) == (key, create, mod, version, value, lease)
    assert (key_value_codec.create_of(framed), key_value_codec.mod_of(framed), key_value_codec.version_of(framed)) == (
        create,
        mod,
        version,
    )


@given(key=keys, create=numbers, mod=numbers, version=numbers, value=values, lease=leases, new=values, then=leases)
def test_encoding_an_update_increments_the_version_and_preserves_the_create_revision(
    key: bytes, create: int, mod: int, version: int, value: bytes, lease: int, new: bytes, then: int
) -> None:
    version = min(version, (1 << 63) - 2)
    framed = key_value_codec.frame(encode_kv(key, create, mod, version, value, lease))
    after = key_value_codec.encode_next_version(framed, len(key), mod, new, then)
    assert after == encode_kv(key, create, mod, version + 1, new, then)
    assert key_value_codec.encode_first_version(key, create, new, then) == encode_kv(key, create, create, 1, new, then)


@given(key=keys, create=numbers, mod=numbers, version=numbers, value=values, lease=leases)
def test_stripping_the_value_from_a_record_keeps_the_lease_id_only_on_request(
    key: bytes, create: int, mod: int, version: int, value: bytes, lease: int
) -> None:
    framed = key_value_codec.frame(encode_kv(key, create, mod, version, value, lease))
    for keep in (False, True):
        short = encode_kv(key, create, mod, version, b"", lease if keep else 0)
        assert key_value_codec.without_values([framed], keep_lease=keep) == [key_value_codec.frame(short)]


@given(key=keys, mod=numbers)
def test_delete_and_tombstone_encodings_match_protobuf(key: bytes, mod: int) -> None:
    assert key_value_codec.encode_deleted(key, mod) == kv_pb2.KeyValue(key=key, mod_revision=mod).SerializeToString()
    assert key_value_codec.encode_tombstone(key) == kv_pb2.KeyValue(key=key).SerializeToString()


@given(main=st.integers(0, (1 << 63) - 1), sub=st.integers(0, revision.SUB_MASK), tombstone=st.booleans())
def test_revision_key_round_trips(main: int, sub: int, tombstone: bool) -> None:
    packed = revision.pack(main, sub, tombstone)
    raw = main.to_bytes(8, "big") + b"_" + sub.to_bytes(8, "big") + (b"t" if tombstone else b"")
    assert revision.to_key(packed) == raw and revision.from_key(raw) == packed
    assert (revision.main_revision(packed), revision.sub_revision(packed)) == (main, sub)
    assert revision.format_revision(packed) == f"{main}.{sub}" + ("(t)" if tombstone else "")


@pytest.mark.parametrize("raw", [b"", bytes(17), bytes(8) + b"_" + bytes(7), bytes(8) + b"_" + bytes(8) + b"x"])
def test_malformed_revision_key_is_rejected(raw: bytes) -> None:
    with pytest.raises(ValueError):
        revision.from_key(raw)
