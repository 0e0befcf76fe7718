"""A correct server passes, whatever it chooses freely. ``make planted-bugs`` runs the whole table."""

import tomllib

import pytest
from pyetcd.conformance.case_format.allowed_differences import SOURCE
from pyetcd.conformance.case_format.id_mapping import IdMapping, Variable
from pyetcd.conformance.case_format.text_format import CLUSTER_ID, MEMBER_ID

from pyetcd.pb import rpc_pb2 as rpc
from tests.conformance.planted.free_choices import CHOICES, try_choice


def test_every_choice_names_an_entry_that_allows_it():
    declared = tomllib.loads(SOURCE.read_text())
    entries = [each.get("what") or each["path"] for group in declared.values() for each in group]
    assert [name for name, each in CHOICES.items() if not any(e.startswith(each.declared) for e in entries)] == []


@pytest.mark.parametrize(
    ("name", "profile", "case"),
    [
        ("ids-1-and-1", "kubernetes", "kubernetes/list_pages"),
        ("ids-2-and-3", "full", "cluster/member_list"),
        ("member-named-root", "full", "auth/permissions_txn"),
        ("watch-ids-like-lease-ids", "kubernetes", "generated/kubernetes_storage_1"),
        ("one-response-for-each-revision", "kubernetes", "kubernetes/watch_history"),
    ],
)
def test_run_passes_when_the_server_makes_another_choice(name, profile, case):
    assert try_choice((name, profile), [case]) == ""


@pytest.mark.parametrize("number", [1, 10, 2**40])
def test_keys_and_values_that_contain_an_id_are_not_rewritten(number):
    variables = {
        "L": Variable(777, number),
        "T": Variable("old", str(number), "etcdserverpb.AuthenticateResponse.token"),
    }
    mapping, text = IdMapping(cluster_id=number, member_id=number, variables=variables), b"%d" % number
    body = rpc.RangeResponse(kvs=[{"key": b"/pods/p" + text, "value": text, "version": number}]).SerializeToString()
    assert mapping.translate_response(body, rpc.RangeResponse) == body


def test_short_ids_in_json_and_messages_are_translated_only_behind_their_labels():
    text = '{"cluster_id":"%d", "member_id":"%d", "revision":"1", "key":"azE1", "errors":["memberID:%d alarm"]}'
    translated = IdMapping(cluster_id=1, member_id=1).translate_text(text % (1, 1, 1))
    assert translated == text % (CLUSTER_ID, MEMBER_ID, MEMBER_ID)


def test_value_that_a_case_has_built_from_a_variable_is_translated():
    mapping = IdMapping(variables={"L": Variable(0x1234567890, 0x9876543210, is_in_string=True)})
    sent, recorded = (rpc.RangeResponse(kvs=[{"value": each}]) for each in (b"is 9876543210", b"is 1234567890"))
    assert mapping.translate_response(sent.SerializeToString(), rpc.RangeResponse) == recorded.SerializeToString()
