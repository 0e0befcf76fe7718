"""Limit testing to the requests that the Kubernetes API server sends and to the fields that it reads."""

from __future__ import annotations

import re
from contextlib import suppress

from google.protobuf.message import DecodeError
from pyetcd.pb.rpc_pb2 import RangeStreamResponse, TxnResponse, WatchResponse

from ..case_format.case import StepKind
from ..case_format.compare import Difference, field_differences
from ..case_format.id_mapping import COMPACTOR_KEY
from ..response_checker import conflicting_chunks
from .step_runner import StepResult

UNREAD = re.compile(r"(cluster_id|member_id|raft_term|watch_id|cancel_reason|version|prev_kv\.lease)$")
UNREAD_BY_COMPACTOR = re.compile(r"(cluster_id|member_id|raft_term|_revision|response_range\.header\.revision)$")


def compare_as_kubernetes(result: StepResult, watch_ids: set[int]) -> None:
    """Change the differences of a step to those that the Kubernetes API server would notice.

    ``watch_ids`` collects the IDs of the watchers on the step's stream.
    """
    if (found := result.comparison) is None:
        return
    with suppress(DecodeError):  # A malformed response is already a difference.
        if result.method == "KV.RangeStream":
            found.differences = _range_stream_differences(result)
        found.differences = [each for each in found.differences if is_read(each, result)]
        if result.method == "Watch.Watch":
            found.differences += _misrouted_responses(result, watch_ids)


def version_warning(version: str) -> str:
    """Return a warning if Kubernetes turns off features for a server that reports ``version``, or else ""."""
    found = re.match(r"v?(\d+)\.(\d+)\.(\d+)", version)
    numbers = tuple(map(int, found.groups())) if found else ()
    if numbers >= (3, 5, 13) or (3, 4, 31) <= numbers < (3, 5):
        return ""
    return (
        f"Warning: The server reports version {version!r}, so Kubernetes does not serve consistent lists from its "
        "watch cache. Report 3.5.13 or later in Maintenance.Status."
    )


def _range_stream_differences(result: StepResult) -> list[Difference]:
    """Compare the joined chunks. Kubernetes falls back to Range only if the RPC is unimplemented."""
    assert result.comparison and result.comparison.normalized and result.step.outcome
    if result.actual.status and result.actual.status.code == "Unimplemented":
        return []
    expected, actual = (
        RangeStreamResponse.FromString(b"".join(each.body or b"" for each in outcome.responses))
        for outcome in (result.step.outcome, result.comparison.normalized)
    )
    status = [each for each in result.comparison.differences if each.path == "status"]
    chunks = [RangeStreamResponse.FromString(each.body or b"") for each in result.comparison.normalized.responses]
    return status or field_differences(expected, actual) + conflicting_chunks([each.range_response for each in chunks])


def _misrouted_responses(result: StepResult, created: set[int]) -> list[Difference]:
    """A server may choose any watch ID, but the client routes responses by the ID in the create response."""
    found = []
    for message in result.actual.responses:
        response = WatchResponse.FromString(message.body or b"")
        is_broadcast = response.watch_id == -1 and not (response.events or response.canceled)
        if response.created:
            created.add(response.watch_id)
        elif response.watch_id not in created and not is_broadcast:
            found.append(Difference("watch_id", "the ID in the create response", str(response.watch_id)))
    return found


def is_read(difference: Difference, result: StepResult) -> bool:
    where = difference.path
    if where.endswith(".version"):  # Only the compactor reads a version, in the response to its transaction.
        return result.method == "KV.Txn" and COMPACTOR_KEY in result.step.request
    if COMPACTOR_KEY in result.step.request:  # the winning compactor ignores the response to its put
        return not (UNREAD_BY_COMPACTOR.search(where) or (where == "responses" and _succeeded(result)))
    if where.endswith("create_revision") and result.watcher and COMPACTOR_KEY in result.watcher.request:
        return False  # The key can be older than the case.
    if where.endswith("create_revision"):  # used in a put event to distinguish a create from an update
        return where.endswith(".kv.create_revision") and difference.recorded != "0"
    if where.endswith(".prev_kv") and result.watcher and not result.watcher.options.prev_kv:
        return False
    if result.step.kind is StepKind.EVENTS and where.endswith("events[0].prev_kv"):
        return difference.recorded != "absent"  # A server may keep the value from before the compact revision.
    if where == "header.revision":  # not read for a lease, or where etcd sends no revision
        return result.method != "Lease.LeaseGrant" and difference.recorded != "0"
    return not UNREAD.search(where)


def _succeeded(result: StepResult) -> bool:
    return TxnResponse.FromString(result.actual.responses[0].body or b"").succeeded
