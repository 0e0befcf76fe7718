"""The fast path encodes and decodes Raft log payloads in the same way as the protobuf library."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from pyetcd.pb import raft_internal_pb2 as internal
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.apply import entry_codec
from pyetcd.state.apply.compare_and_put import CompareAndPut
from pyetcd.state.apply.put_fast_path import SimplePut
from pyetcd.state.auth.caller_identity import ANONYMOUS, Caller

ids = st.integers(1, (1 << 64) - 1) | st.sampled_from([n + d for n in (1 << 7, 1 << 14, 1 << 28) for d in (-1, 0, 1)])


@given(ids, st.binary(max_size=300))
def test_encoded_raft_entry_preserves_the_request_and_its_id_and_is_valid_protobuf(
    request_id: int, value: bytes
) -> None:
    request = rpc.PutRequest(key=b"k", value=value)
    data = entry_codec.encode("put", request.SerializeToString(), request_id)
    message = internal.InternalRaftRequest.FromString(data)
    assert (message.header.ID, message.put) == (request_id, request)
    assert len(data) == message.ByteSize()
    assert entry_codec.decode(data) == ("put", request, ANONYMOUS)


callers = st.none() | st.builds(Caller, st.text(max_size=150), st.integers(0, 1 << 40))
values = st.binary(max_size=200) | st.sampled_from([16_000, 16_400, 20_000]).map(bytes)


@given(ids, callers, values, st.integers(0, 1 << 62), st.booleans())
def test_fast_decoder_returns_the_original_put_request_and_user_from_a_raft_entry(
    request_id, caller, value, lease, prev_kv
):
    request = rpc.PutRequest(key=b"k", value=value, lease=lease, prev_kv=prev_kv)
    data = entry_codec.encode("put", request.SerializeToString(), request_id, caller)
    field, put, found = entry_codec.decode_to_apply(data)
    assert (field, found) == ("put", caller or ANONYMOUS)
    assert (put.key, put.value, put.lease, put.prev_kv) == (b"k", value, lease, prev_kv)


@given(ids, callers, values)
def test_fast_decoder_returns_the_original_transaction_and_user_from_a_raft_entry(request_id, caller, value):
    request = kubernetes_update(value)
    data = entry_codec.encode("txn", request.SerializeToString(), request_id, caller)
    field, txn, found = entry_codec.decode_to_apply(data)
    assert (field, found) == ("txn", caller or ANONYMOUS)
    assert rpc.TxnRequest(compare=txn.compare, success=txn.success, failure=txn.failure) == request


def test_fast_path_decodes_common_writes_that_were_encoded_with_protobuf():
    header = internal.RequestHeader(ID=1 << 63, username="kube-apiserver", auth_revision=1)
    put = internal.InternalRaftRequest(header=header, put=rpc.PutRequest(key=b"k", value=bytes(256)))
    txn = internal.InternalRaftRequest(header=header, txn=kubernetes_update(bytes(2000)))
    for message, expected in ((put, SimplePut), (txn, CompareAndPut)):
        _, request, caller = entry_codec.decode_to_apply(message.SerializeToString())
        assert (type(request), caller) == (expected, Caller("kube-apiserver", 1))


def kubernetes_update(value):
    return rpc.TxnRequest(
        compare=[rpc.Compare(key=b"/pods/a", target=rpc.Compare.MOD, mod_revision=7)],
        success=[rpc.RequestOp(request_put=rpc.PutRequest(key=b"/pods/a", value=value))],
        failure=[rpc.RequestOp(request_range=rpc.RangeRequest(key=b"/pods/a"))],
    )
