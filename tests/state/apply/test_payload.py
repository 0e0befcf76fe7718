"""Protobuf can parse the Raft log payloads that the fast path encodes."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from pyetcd.pb import raft_internal_pb2 as internal
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.apply import entry_codec
from pyetcd.state.auth.caller import ANONYMOUS

ids = st.integers(1, (1 << 64) - 1) | st.sampled_from([n + d for n in (1 << 7, 1 << 14, 1 << 28) for d in (-1, 0, 1)])


@given(ids, st.binary(max_size=300))
def test_raft_entry_data_with_a_request_id_round_trips_and_matches_protobuf(request_id: int, value: bytes) -> None:
    request = rpc.PutRequest(key=b"k", value=value)
    data = entry_codec.encode("put", request.SerializeToString(), request_id)
    message = internal.InternalRaftRequest.FromString(data)
    assert (message.header.ID, message.put) == (request_id, request)
    assert len(data) == message.ByteSize()
    assert entry_codec.decode(data) == ("put", request, ANONYMOUS)
