"""Outcomes are compared byte for byte, except for shifted numbers, captured values and declared differences."""

from __future__ import annotations

import pytest
from pyetcd.conformance.case_format.allowed_differences import load_allowed_differences
from pyetcd.conformance.case_format.case import Outcome, ResponseMessage, Status
from pyetcd.conformance.case_format.compare import compare, digest
from pyetcd.conformance.case_format.id_mapping import COUNTER_FIELDS, IdMapping, Variable
from pyetcd.conformance.case_format.schema import RPCS
from pyetcd.conformance.case_format.text_format import CLUSTER_ID, MEMBER_ID

from pyetcd.pb import lock_pb2, rpc_pb2

HEADER = rpc_pb2.ResponseHeader(cluster_id=CLUSTER_ID, member_id=MEMBER_ID, revision=5, raft_term=2)


def outcome(*messages: object, status: Status | None = None) -> Outcome:
    bodies = [m if isinstance(m, bytes) else m.SerializeToString() for m in messages]  # type: ignore[attr-defined]
    return Outcome(tuple(ResponseMessage(body, len(body)) for body in bodies), status)


def differing_fields(
    left: Outcome, right: Outcome, kind: type = rpc_pb2.RangeResponse, numbers: IdMapping | None = None
) -> list[str]:
    return [item.path for item in compare(left, right, kind, numbers or IdMapping(), False).differences]


def test_identical_responses_have_no_differences() -> None:
    response = rpc_pb2.RangeResponse(header=HEADER, count=3)
    assert differing_fields(outcome(response), outcome(response)) == []


@pytest.mark.parametrize(
    ("other", "where"),
    [
        (rpc_pb2.RangeResponse(header=HEADER, count=4), ["count"]),
        (rpc_pb2.RangeResponse(count=3), ["header"]),
        (rpc_pb2.RangeResponse(header=HEADER, count=3, kvs=[{"key": b"a"}]), ["kvs"]),
        (
            rpc_pb2.RangeResponse(
                header={"cluster_id": 1, "member_id": MEMBER_ID, "revision": 6, "raft_term": 2}, count=3
            ),
            None,
        ),
    ],
)
def test_comparison_reports_the_name_of_each_differing_field(
    other: rpc_pb2.RangeResponse, where: list[str] | None
) -> None:
    found = differing_fields(outcome(rpc_pb2.RangeResponse(header=HEADER, count=3)), outcome(other))
    assert found == (where or ["header.cluster_id", "header.revision"])


def test_comparison_reports_responses_that_differ_only_in_their_protobuf_encoding() -> None:
    response = rpc_pb2.RangeResponse(header=HEADER, count=3)
    other = (
        rpc_pb2.RangeResponse(count=3).SerializeToString() + rpc_pb2.RangeResponse(header=HEADER).SerializeToString()
    )
    assert differing_fields(outcome(response), outcome(other)) == ["encoding"]


def test_responses_are_reported_as_different_if_one_has_an_unknown_protobuf_field() -> None:
    response = rpc_pb2.RangeResponse(header=HEADER)
    assert "encoding" in differing_fields(outcome(response), outcome(response.SerializeToString() + b"\x78\x01"))


def test_comparison_reports_a_missing_or_extra_message_as_a_difference() -> None:
    response = rpc_pb2.RangeResponse(header=HEADER)
    assert differing_fields(outcome(response), outcome()) == ["messages"]
    assert differing_fields(outcome(), outcome(response)) == ["messages"]


@pytest.mark.parametrize(
    "status", [None, Status("OK", ""), Status("NotFound", "etcdserver: x"), Status("InvalidArgument", "etcdserver: y")]
)
def test_status_code_and_message_must_match_exactly(status: Status | None) -> None:
    recorded = outcome(status=Status("InvalidArgument", "etcdserver: x"))
    assert differing_fields(recorded, outcome(status=status)) == ["status"]
    assert differing_fields(recorded, recorded) == []


def test_large_messages_are_compared_by_digest() -> None:
    body = rpc_pb2.RangeResponse(header=HEADER, kvs=[{"value": b"x" * 9000}]).SerializeToString()
    recorded = Outcome((ResponseMessage(None, len(body), digest(body)),))
    assert differing_fields(recorded, outcome(body)) == []
    assert differing_fields(recorded, outcome(body + b"\x20\x01")) == ["bytes"]


def test_ids_and_revisions_that_differ_from_the_recording_are_translated_before_comparison() -> None:
    shifted = IdMapping(cluster_id=11, member_id=12, revision=100, raft_term=3, raft_index=50)
    there = rpc_pb2.RangeResponse(
        header={"cluster_id": 11, "member_id": 12, "revision": 105, "raft_term": 5},
        kvs=[{"key": b"a", "create_revision": 103, "mod_revision": 104, "version": 2}],
    )
    here = rpc_pb2.RangeResponse(
        header=HEADER, kvs=[{"key": b"a", "create_revision": 3, "mod_revision": 4, "version": 2}]
    )
    assert differing_fields(outcome(here), outcome(there), numbers=shifted) == []
    assert differing_fields(outcome(here), outcome(there)) != []
    request = shifted.translate_request(rpc_pb2.RangeRequest(revision=4, min_mod_revision=0, max_mod_revision=-1))
    assert request == rpc_pb2.RangeRequest(revision=104, max_mod_revision=-1)


def test_comparison_allows_a_generated_lease_id_to_differ_from_the_id_that_etcd_generated() -> None:
    """The lease ID appears in lock keys and in ID fields."""
    numbers = IdMapping(variables={"L": Variable(recorded=0x1234567890, actual=0x9876543210)})
    here = lock_pb2.LockResponse(key=b"name/1234567890")
    there = lock_pb2.LockResponse(key=b"name/9876543210")
    assert differing_fields(outcome(here), outcome(there), lock_pb2.LockResponse, numbers) == []
    recorded = rpc_pb2.LeaseLeasesResponse(leases=[{"ID": 0x1234567890}, {"ID": 3}])
    actual = rpc_pb2.LeaseLeasesResponse(leases=[{"ID": 0x9876543210}, {"ID": 3}])
    assert differing_fields(outcome(recorded), outcome(actual), rpc_pb2.LeaseLeasesResponse, numbers) == []


def test_fields_that_are_allowed_to_differ_are_recorded_but_do_not_fail_the_comparison() -> None:
    left = rpc_pb2.StatusResponse(header=HEADER, dbSize=1, raftIndex=4)
    right = rpc_pb2.StatusResponse(header=HEADER, dbSize=2, raftIndex=4)
    found = compare(outcome(left), outcome(right), rpc_pb2.StatusResponse, IdMapping(), False)
    assert (found.same, found.allowed) == (True, ["etcdserverpb.StatusResponse.dbSize"])
    right.raftIndex = 5
    assert differing_fields(outcome(left), outcome(right), rpc_pb2.StatusResponse) == ["raftIndex"]


@pytest.mark.parametrize(
    ("applied", "differs"), [(7, []), (6, []), (5, ["raftAppliedIndex"]), (8, ["raftAppliedIndex"])]
)
def test_applied_index_in_a_status_response_may_be_one_less_than_the_recorded_index(
    applied: int, differs: list[str]
) -> None:
    recorded, response = (
        rpc_pb2.StatusResponse(header=HEADER, raftIndex=7, raftAppliedIndex=each) for each in (7, applied)
    )
    assert differing_fields(outcome(recorded), outcome(response), rpc_pb2.StatusResponse) == differs


def test_order_is_ignored_only_for_fields_that_are_listed_as_unordered() -> None:
    def keys(*names: bytes) -> Outcome:
        return outcome(rpc_pb2.LeaseTimeToLiveResponse(header=HEADER, keys=names))

    assert differing_fields(keys(b"a", b"b"), keys(b"b", b"a"), rpc_pb2.LeaseTimeToLiveResponse) == []
    assert differing_fields(keys(b"a", b"b"), keys(b"b", b"b"), rpc_pb2.LeaseTimeToLiveResponse) == ["keys[0]"]
    left, right = (rpc_pb2.LeaseLeasesResponse(leases=[{"ID": n} for n in ids]) for ids in ((1, 2), (2, 1)))
    assert len(differing_fields(outcome(left), outcome(right), rpc_pb2.LeaseLeasesResponse)) == 2


def test_comparison_can_ignore_the_order_of_responses_with_different_watch_ids() -> None:
    one, two = (rpc_pb2.WatchResponse(header=HEADER, watch_id=number) for number in (1, 2))
    found = compare(outcome(one, two), outcome(two, one), rpc_pb2.WatchResponse, IdMapping(), True)
    assert found.same
    assert differing_fields(outcome(one, two), outcome(two, one), rpc_pb2.WatchResponse) != []


def test_every_field_listed_in_the_comparison_rules_exists_in_the_protobuf_messages() -> None:
    """Both tables contain full field names, and a misspelled name would be ignored silently."""
    known: set[str] = set()

    def walk(descriptor: object) -> None:
        for field in descriptor.fields:  # type: ignore[attr-defined]
            if field.full_name not in known:
                known.add(field.full_name)
                if field.message_type is not None:
                    walk(field.message_type)

    for rpc in RPCS.values():
        walk(rpc.request.DESCRIPTOR)
        walk(rpc.response.DESCRIPTOR)
    assert set(COUNTER_FIELDS) <= known
    assert {entry.path for entry in load_allowed_differences() if "." in entry.path} <= known
    assert all(entry.reason for entry in load_allowed_differences())
