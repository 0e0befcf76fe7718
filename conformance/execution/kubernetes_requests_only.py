"""Limit testing to the requests that the Kubernetes API server sends and to the fields that it reads."""

from __future__ import annotations

import re

from pyetcd.pb.rpc_pb2 import TxnResponse

from ..case_format.compare import Difference
from .step_runner import StepResult

COMPACTOR_KEY = "compact_rev_key"
UNREAD = re.compile(r"(cluster_id|member_id|raft_term|watch_id|cancel_reason|version|prev_kv\.lease)$")
UNREAD_BY_COMPACTOR = re.compile(r"(cluster_id|member_id|raft_term|_revision|response_range\.header\.revision)$")


def ignore_unread_fields(result: StepResult) -> None:
    """Remove each difference from ``result`` if the Kubernetes API server never reads the differing field."""
    if (found := result.comparison) is not None:
        found.differences = [each for each in found.differences if _is_read(each, result)]


def _is_read(difference: Difference, result: StepResult) -> bool:
    where = difference.path
    if COMPACTOR_KEY in result.step.request:  # the winning compactor ignores the response to its put
        return not (UNREAD_BY_COMPACTOR.search(where) or (where == "responses" and _succeeded(result)))
    if where.endswith("create_revision"):  # used in a put event to distinguish a create from an update
        return where.endswith(".kv.create_revision") and difference.recorded != "0"
    if where == "header.revision":  # not read for a lease, or where etcd sends no revision
        return result.method != "Lease.LeaseGrant" and difference.recorded != "0"
    return not UNREAD.search(where)


def _succeeded(result: StepResult) -> bool:
    return TxnResponse.FromString(result.actual.responses[0].body or b"").succeeded
