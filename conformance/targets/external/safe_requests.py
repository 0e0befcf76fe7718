"""Decide which requests are safe to send to an already running server, based on the RPC and the server's state.

The test suite skips two kinds of requests:

- A request whose effect cannot be undone reliably.
- A request that the test case expects to fail, but that could succeed on this server and do harm. For example, a single
  node rejects a request to remove itself, but a three-member cluster would remove the member.

These restrictions do not apply to servers that the test suite starts itself.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from google.protobuf.message import Message
from pyetcd.pb import rpc_pb2

from ... import skip_reasons
from ...case_format.case import Step, StepKind
from ...case_format.requests import decode_request
from ...case_format.schema import Rpc
from .preflight import Survey

Condition = Callable[[Survey, Any], str]
"""Returns why a request may not be sent, or an empty string. The request is None if it cannot be parsed."""


def _always_allowed(survey: Survey, request: Message | None) -> str:
    return ""


def unclassified(survey: Survey, request: Message | None) -> str:
    """Return the reason for skipping a Cluster or Maintenance RPC that has no safety check of its own."""
    return skip_reasons.UNKNOWN


def _membership(survey: Survey, request: Message | None) -> str:
    return skip_reasons.MEMBERSHIP


def _single_node_only(survey: Survey, request: Message | None) -> str:
    return "" if survey.alone else skip_reasons.ONE_MEMBER


def _leader(survey: Survey, request: Message | None) -> str:
    return "" if survey.alone else skip_reasons.LEADER


def _downgrade(survey: Survey, request: rpc_pb2.DowngradeRequest | None) -> str:
    return "" if request is not None and request.action == rpc_pb2.DowngradeRequest.VALIDATE else skip_reasons.DOWNGRADE


def _alarm(survey: Survey, request: rpc_pb2.AlarmRequest | None) -> str:
    if request is not None and request.action == rpc_pb2.AlarmRequest.GET:
        return ""
    return "" if survey.unused and request is not None and request.alarm != rpc_pb2.CORRUPT else skip_reasons.ALARM


def _defragment(survey: Survey, request: Message | None) -> str:
    return "" if survey.unused else skip_reasons.DEFRAGMENT


def _users(survey: Survey, request: Message | None) -> str:
    return skip_reasons.OWN_USERS if survey.has_users else ""


def _toggle_auth(survey: Survey, request: Message | None) -> str:
    """Return the reason for skipping an AuthEnable or AuthDisable request, or "" if the request may be sent.

    The request is skipped in two cases:

    - The server may have other clients, because it has keys, leases, users or other members.
    - The test connects with a client certificate. With authentication enabled, the server would take the user name from
      the certificate, and its responses would differ from the recordings.
    """
    return "" if survey.unused and not survey.credentials.certificate else skip_reasons.LOCKED_OUT


TABLE: Mapping[str, Condition] = {
    **dict.fromkeys(("KV", "Lease", "Watch", "Lock", "Election", "Health"), _always_allowed),
    **dict.fromkeys(("Cluster", "Maintenance"), unclassified),
    "Cluster.MemberList": _single_node_only,
    "Cluster.MemberAdd": _membership,
    "Cluster.MemberRemove": _membership,
    "Cluster.MemberUpdate": _membership,
    "Cluster.MemberPromote": _membership,
    "Maintenance.Alarm": _alarm,
    "Maintenance.Status": _single_node_only,
    "Maintenance.Defragment": _defragment,
    "Maintenance.Hash": _single_node_only,
    "Maintenance.HashKV": _always_allowed,
    "Maintenance.Snapshot": _always_allowed,
    "Maintenance.MoveLeader": _leader,
    "Maintenance.Downgrade": _downgrade,
    "Auth": _users,
    "Auth.AuthEnable": _toggle_auth,
    "Auth.AuthDisable": _toggle_auth,
}
"""The condition for each RPC, or for an entire service if all its RPCs have the same condition."""


def skip_reason(survey: Survey, step: Step) -> str:
    """Return why ``step`` must be skipped on an already running server, or an empty string if the step may run.

    ``survey`` describes the server, for example whether other clients use it.
    """
    if step.verb is StepKind.HTTP and (survey.user or survey.unix):
        return skip_reasons.NO_HTTP
    if survey.user and "token" in step.options:
        return skip_reasons.OWN_TOKEN
    rpc, request = decode_request(step)
    return _condition(rpc)(survey, request) if rpc is not None else ""


def _condition(known: Rpc) -> Condition:
    """Return the function that decides whether a request to the RPC ``known`` is safe to send.

    If ``TABLE`` has no function for the RPC, use the function for the RPC's service, or else allow every request.
    """
    service = known.path.split("/")[1].rpartition(".")[2]
    return TABLE.get(known.name) or TABLE.get(service, _always_allowed)
