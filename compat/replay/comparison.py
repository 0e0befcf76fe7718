"""Compare a recorded response with the response of the server under test.

This module does no I/O.
"""

from __future__ import annotations

import re
from typing import Any

import grpc
from pyetcd.backup.value_format import escape_unprintable
from pyetcd.conformance.case_format.case import Status
from pyetcd.conformance.case_format.compare import Difference, field_differences, normalize_spaces
from pyetcd.conformance.wire.client import to_status
from pyetcd.grpc_client.response_parser import CODES, CallEnded
from pyetcd.remote_cluster.versions import parse_version
from pyetcd.traffic_recording.records import UnaryCall
from pyetcd.traffic_recording.redaction import REDACTED

OK = Status("OK", "")
EXTRA_TTL = 100_000_000
"""The seconds that are added to each lease's TTL, so that a lease ends only where the recording says so."""
HIDDEN = "(hidden value)"
MAX_TEXT_LENGTH = 200
INDEX = re.compile(r"\[\d+\]")
MEMBER_FIELDS = {
    "Cluster.MemberList": ("members",),
    "Maintenance.Status": (
        *("dbSize", "dbSizeInUse", "leader", "raftIndex", "raftTerm", "raftAppliedIndex", "isLearner"),
        *("version", "storageVersion"),
    ),
}
"""The fields that describe a particular member or cluster, and are therefore not compared."""
REQUIRED_FIELDS = frozenset({"cluster_id", "member_id", "members", "leader", "version"})
"""The member fields that clients rely on. They may have any value, but must not be empty."""
ADDED_IN_3_6 = {"Maintenance.Status": {"dbSizeQuota", "downgradeInfo"}, "Maintenance.HashKV": {"hash_revision"}}


def extended_ttl(ttl: int) -> int:
    return ttl + EXTRA_TTL if ttl < EXTRA_TTL else ttl


def recorded_status(call: UnaryCall) -> Status:
    return to_status(CallEnded(CODES.get(call.code, grpc.StatusCode.UNKNOWN), call.error)) if call.code else OK


def clear_new_fields(name: str, recorded: Any, actual: Any, recorded_version: str) -> list[str]:
    """Clear the fields of ``actual`` that the recorded version of etcd did not have, and return their names."""
    if name not in ADDED_IN_3_6 or (parse_version(recorded_version) or (3, 6)) >= (3, 6):
        return []
    old, new = ({field.name for field, _ in each.ListFields()} for each in (recorded, actual))
    fields = sorted(ADDED_IN_3_6[name] & new - old)
    for field in fields:
        actual.ClearField(field)
    return [f"{name}.{field}" for field in fields]


def status_differences(recorded: Status, actual: Status) -> list[Difference]:
    if recorded is actual:
        return []
    texts = [normalize_spaces(f"{each.code}: {each.text}" if each.text else each.code) for each in (recorded, actual)]
    return [] if texts[0] == texts[1] else [Difference("status", *map(display_text, texts))]


def normalize(name: str, recorded: Any, actual: Any, revision: int) -> None:
    """Modify two responses in place to remove expected differences, such as member IDs and remaining lease TTLs.

    Args:
        name: The name of the RPC.
        recorded: The response in the recording.
        actual: The response of the server under test.
        revision: The revision that the header of ``actual`` is expected to have. It replaces a nonzero revision in the
            header of ``recorded``.
    """
    if hasattr(recorded, "header"):
        old, new = recorded.header, actual.header
        old.raft_term = new.raft_term = 0
        _clear_member_fields(old, new, ("cluster_id", "member_id"))
        if old.revision:  # An inexact header can have a neighboring revision.
            old.revision = revision
    _clear_member_fields(recorded, actual, MEMBER_FIELDS.get(name, ()))
    if name.startswith("Lease."):
        _normalize_lease(name, recorded, actual)
    elif name == "Auth.Authenticate" and actual.token:
        actual.token = REDACTED


def _clear_member_fields(recorded: Any, actual: Any, fields: tuple[str, ...]) -> None:
    for field in fields:
        if getattr(actual, field) or field not in REQUIRED_FIELDS:
            recorded.ClearField(field)
            actual.ClearField(field)


def _normalize_lease(name: str, recorded: Any, actual: Any) -> None:
    # The remaining time depends on the clock, and a new leader extends it beyond the granted TTL.
    is_plausible = name == "Lease.LeaseTimeToLive" and 0 < actual.TTL <= 2 * actual.grantedTTL
    for field in ("TTL", "grantedTTL"):
        if getattr(recorded, field, 0) < EXTRA_TTL <= getattr(actual, field, 0):
            setattr(actual, field, getattr(actual, field) - EXTRA_TTL)
    if name == "Lease.LeaseTimeToLive" and recorded.grantedTTL:
        if is_plausible or not actual.grantedTTL:
            actual.TTL = recorded.TTL
        for response in (recorded, actual):
            response.keys.sort()
    elif name == "Lease.LeaseLeases":
        for response in (recorded, actual):
            response.leases.sort(key=lambda lease: lease.ID)


def message_differences(recorded: Any, actual: Any, show_values: bool, prefix: str = "") -> list[Difference]:
    """Compare a recorded message with the replayed message, and return the first difference in each field.

    If a repeated field has different lengths in the two messages, differences in its items are not reported.
    """
    if recorded == actual:
        return []
    found: dict[str, Difference] = {}
    resized: tuple[str, ...] = ()
    for each in field_differences(recorded, actual, prefix):
        field = INDEX.sub("", each.path)
        if each.path.startswith(resized):
            continue
        if each.recorded.endswith(" items"):
            resized += (f"{each.path}[",)
        if field not in found:
            texts = (text if show_values else _without_value(field, text) for text in (each.recorded, each.actual))
            found[field] = Difference(field, *map(display_text, Difference(field, *texts).excerpts()))
    return list(found.values())


def _without_value(field: str, text: str) -> str:
    if text.startswith("{"):  # The text is an entire message, which the other response lacks.
        return "present"
    return HIDDEN if field.endswith("value") and text != "b''" else text


def display_text(text: str) -> str:
    return escape_unprintable(text[:MAX_TEXT_LENGTH]) + ("…" if len(text) > MAX_TEXT_LENGTH else "")
