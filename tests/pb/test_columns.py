"""Reading one field of many messages gives the same values as decoding each message."""

import pytest
from google.protobuf.message import DecodeError
from hypothesis import given
from hypothesis import strategies as st

from pyetcd.pb.columns import bytes_column, integer_column
from pyetcd.pb.kv_pb2 import KeyValue

leases = st.just(0) | st.integers(-(2**63), 2**63 - 1)


@given(st.lists(st.builds(KeyValue, key=st.binary(), value=st.sampled_from([b"", b"\x30\x00"]), lease=leases)))
def test_columns_have_the_values_of_the_decoded_messages(messages):
    bodies = [each.SerializeToString() for each in messages]
    assert integer_column(bodies, KeyValue.LEASE_FIELD_NUMBER) == [each.lease for each in messages]
    assert bytes_column(b"".join(bodies), KeyValue.KEY_FIELD_NUMBER) == [each.key for each in messages if each.key]


@pytest.mark.parametrize("bodies", [[b"\x0a\x05a"], [b"\x0a\x03a", b""]])
def test_truncated_message_raises_a_decode_error(bodies):
    with pytest.raises(DecodeError):
        integer_column(bodies, KeyValue.LEASE_FIELD_NUMBER)
