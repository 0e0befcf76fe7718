"""JSON is encoded as in Go."""

from __future__ import annotations

import json

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pyetcd.go_compat.json import go_json
from pyetcd.state.cluster.membership import MemberInfo


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("a<b>&c", r'{"id":7,"peerURLs":["http://h:1"],"name":"a\u003cb\u003e\u0026c"}'),
        ("ü", '{"id":7,"peerURLs":["http://h:1"],"name":"ü"}'),
        ("\u2028\u2029", r'{"id":7,"peerURLs":["http://h:1"],"name":"\u2028\u2029"}'),
        ('"\\\n\x01', r'{"id":7,"peerURLs":["http://h:1"],"name":"\"\\\n\u0001"}'),
        ("", '{"id":7,"peerURLs":["http://h:1"]}'),
    ],
)
def test_special_characters_in_a_cluster_member_name_are_escaped_as_in_go(name: str, text: str) -> None:
    assert MemberInfo(7, ("http://h:1",), name).to_json().decode() == text


@given(st.dictionaries(st.text(), st.one_of(st.text(), st.integers(), st.lists(st.text()), st.none())))
@settings(deadline=None)
def test_go_json_output_decodes_to_the_original_value(value: object) -> None:
    assert json.loads(go_json(value)) == value
