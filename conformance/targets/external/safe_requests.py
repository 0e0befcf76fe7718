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
from ...case_format.id_mapping import scalar_fields
from ...case_format.requests import decode_request, puts_into_deleted_range
from ...case_format.schema import Rpc
from .preflight import Preflight

SafetyCheck = Callable[[Preflight, Any], str]
"""Returns why a request may not be sent, or an empty string. The request is None if it cannot be parsed."""


def _always_allowed(preflight: Preflight, request: Message | None) -> str:
    return ""


def unclassified(preflight: Preflight, request: Message | None) -> str:
    """Return the reason for skipping a Cluster or Maintenance RPC that has no safety check of its own."""
    return skip_reasons.UNKNOWN


def _membership(preflight: Preflight, request: Message | None) -> str:
    return skip_reasons.MEMBERSHIP


def _single_node_only(preflight: Preflight, request: Message | None) -> str:
    return "" if preflight.is_single_node else skip_reasons.SINGLE_NODE_ONLY


def _leader(preflight: Preflight, request: Message | None) -> str:
    return "" if preflight.is_single_node else skip_reasons.LEADER


def _downgrade(preflight: Preflight, request: rpc_pb2.DowngradeRequest | None) -> str:
    return "" if request is not None and request.action == rpc_pb2.DowngradeRequest.VALIDATE else skip_reasons.DOWNGRADE


def _alarm(preflight: Preflight, request: rpc_pb2.AlarmRequest | None) -> str:
    if request is not None and request.action == rpc_pb2.AlarmRequest.GET:
        return ""
    # An alarm of an unknown type crashes etcd 3.5.
    is_harmless = request is not None and request.alarm in (rpc_pb2.NONE, rpc_pb2.NOSPACE)
    return "" if preflight.unused and is_harmless else skip_reasons.ALARM


def _defragment(preflight: Preflight, request: Message | None) -> str:
    return "" if preflight.unused else skip_reasons.DEFRAGMENT


def _users(preflight: Preflight, request: Message | None) -> str:
    return skip_reasons.EXISTING_USERS if preflight.has_users else ""


def _toggle_auth(preflight: Preflight, request: Message | None) -> str:
    """Return the reason for skipping an AuthEnable or AuthDisable request, or "" if the request may be sent.

    The request is skipped in two cases:

    - The server may have other clients, because it has keys, leases, users or other members.
    - The test connects with a client certificate. With authentication enabled, the server would take the user name from
      the certificate, and its responses would differ from the recordings.
    """
    return "" if may_toggle_auth(preflight) else skip_reasons.LOCKED_OUT


def may_toggle_auth(preflight: Preflight) -> bool:
    return preflight.unused and not preflight.credentials.certificate


def _sorting(preflight: Preflight, request: Message | None) -> str:
    if request is None or not preflight.probe.version.startswith(("3.4.", "3.5.")):
        return ""
    is_invalid = any(
        field.name.startswith("sort_") and field.enum_type and value not in field.enum_type.values_by_number
        for _, field, value in scalar_fields(request)
    )
    return skip_reasons.CRASHES if is_invalid else ""


SAFETY_CHECKS: Mapping[str, SafetyCheck] = {
    **dict.fromkeys(("KV", "Lease", "Watch", "Lock", "Election", "Health"), _always_allowed),
    **dict.fromkeys(("Cluster", "Maintenance"), unclassified),
    **dict.fromkeys(("KV.Range", "KV.Txn"), _sorting),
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


class StepGuard:
    """Decides which steps of one sequence must be skipped on an already running server.

    ``preflight`` describes the server, for example whether other clients use it.
    """

    def __init__(self, preflight: Preflight) -> None:
        self._preflight = preflight
        self._has_put_deleted_key = False

    def skip_reason(self, step: Step) -> str:
        """Return why the next step of the sequence must be skipped, or an empty string if the step may run."""
        preflight = self._preflight
        if step.kind is StepKind.HTTP and (preflight.user or preflight.unix):
            return skip_reasons.NO_HTTP
        if preflight.user and "token" in step.options:
            return skip_reasons.OWN_TOKEN
        rpc, request = decode_request(step)
        if request is None and step.request.startswith("raw") and step.method in ("Auth.UserAdd", "Auth.RoleAdd"):
            return skip_reasons.UNKNOWN  # etcd 3.5 accepts a name that is not UTF-8, which the cleanup cannot delete.
        if rpc is None:
            return ""
        if _affects_whole_cluster(rpc, request) and preflight.may_be_proxy:
            return skip_reasons.MAY_BE_PROXY
        return _safety_check_for(rpc)(preflight, request) or self._check_puts_of_deleted_keys(rpc, request)

    def _check_puts_of_deleted_keys(self, rpc: Rpc, request: Message | None) -> str:
        """Refuse a request that crashes etcd together with a put of a deleted key (see ``puts_into_deleted_range``).

        A plain put is allowed, because the built-in cases test it. Every later compaction is then refused, because
        the revision of the put is not known in advance.
        """
        puts = puts_into_deleted_range(request) if isinstance(request, rpc_pb2.TxnRequest) else []
        if any(put.ignore_value or put.ignore_lease for put in puts):
            return skip_reasons.CRASHES
        self._has_put_deleted_key |= bool(puts)
        return skip_reasons.CRASHES if self._has_put_deleted_key and rpc.name == "KV.Compact" else ""


def _affects_whole_cluster(rpc: Rpc, request: Message | None) -> bool:
    if isinstance(request, rpc_pb2.AlarmRequest) and request.action == rpc_pb2.AlarmRequest.GET:
        return False
    if isinstance(request, rpc_pb2.TxnRequest):
        return _has_empty_operation(request)  # It crashes etcd's gRPC proxy, which other clients may use.
    names = ("Auth.", "KV.Compact", "Maintenance.Alarm", "Maintenance.Defragment", "Maintenance.MoveLeader")
    # etcd's gRPC proxy forwards locks and elections without its namespace, and Unlock deletes any key that it names.
    return rpc.name.startswith((*names, "Lock.", "Election."))


def _has_empty_operation(txn: rpc_pb2.TxnRequest) -> bool:
    return any(
        not each.WhichOneof("request") or _has_empty_operation(each.request_txn)
        for each in (*txn.success, *txn.failure)
    )


def _safety_check_for(rpc: Rpc) -> SafetyCheck:
    """Return the function that decides whether a request to ``rpc`` is safe to send.

    The function is looked up in ``SAFETY_CHECKS``, first by RPC and then by gRPC service. If neither has an entry, the
    returned function allows every request.
    """
    service = rpc.path.split("/")[1].rpartition(".")[2]
    return SAFETY_CHECKS.get(rpc.name) or SAFETY_CHECKS.get(service, _always_allowed)
