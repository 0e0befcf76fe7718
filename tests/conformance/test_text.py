"""The text format of messages round-trips to the same bytes."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyetcd.conformance.case_format.schema import RPCS
from pyetcd.conformance.case_format.text_format import CLUSTER_ID, MEMBER_ID, TextError, expand, format_message, parse

from pyetcd.pb import rpc_pb2


def test_variables_in_a_conformance_case_are_replaced_with_their_values() -> None:
    assert expand('lease: $l key: "a/${l:x}" name: "$l"', {"l": 255}) == 'lease: 255 key: "a/ff" name: "$l"'


def test_negative_number_is_formatted_in_hex_as_its_twos_complement() -> None:
    assert expand('"${l:x}"', {"l": -1}) == '"ffffffffffffffff"'


def test_string_repetition_syntax_is_expanded() -> None:
    put = parse('key: "ab"*3 value: "x\\"y"*2', rpc_pb2.PutRequest)
    assert put == rpc_pb2.PutRequest(key=b"ababab", value=b'x"yx"y')


def test_error_for_an_unknown_variable_includes_its_name() -> None:
    with pytest.raises(TextError, match=r"\$nobody"):
        expand("lease: $nobody", {})


def test_error_for_an_unknown_field_names_the_type_that_was_being_parsed() -> None:
    with pytest.raises(TextError, match="PutRequest"):
        parse("kee: 5", rpc_pb2.PutRequest)


def test_formatted_response_shows_a_placeholder_for_the_cluster_id_and_member_id() -> None:
    """The placeholder ``$ids`` stands for the two IDs of the server that the cases were recorded on."""
    header = rpc_pb2.ResponseHeader(cluster_id=CLUSTER_ID, member_id=MEMBER_ID, revision=7, raft_term=2)
    assert format_message(rpc_pb2.PutResponse(header=header)) == "header { $ids revision: 7 raft_term: 2 }"


numbers = st.integers(-(2**63), 2**63 - 1)
pairs = st.builds(
    rpc_pb2.RangeResponse,
    kvs=st.lists(
        st.builds(
            lambda key, value, lease: {"key": key, "value": value, "lease": lease},
            st.binary(max_size=40),
            st.binary(max_size=80),
            numbers,
        ),
        max_size=5,
    ),
    more=st.booleans(),
    count=numbers,
)


@given(pairs)
def test_formatted_message_parses_back_to_the_same_message(message: rpc_pb2.RangeResponse) -> None:
    assert parse(format_message(message).replace("\n", " "), rpc_pb2.RangeResponse) == message


def test_conformance_suite_knows_the_rpcs_of_every_etcd_service() -> None:
    services = {name.split(".")[0] for name in RPCS}
    assert services == {"KV", "Watch", "Lease", "Cluster", "Maintenance", "Auth", "Lock", "Election", "Health"}
