"""Infer the state of the recorded cluster from a request and its outcome. This module does no I/O."""

from __future__ import annotations

from typing import Any

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.traffic_recording.records import NO_STATUS, UnaryCall

from ..traffic_analysis.decoded_call import DecodedCall, operations

CANCELED, UNKNOWN, DEADLINE_EXCEEDED, INTERNAL, UNAVAILABLE, DATA_LOSS = 1, 2, 4, 13, 14, 15
NO_OUTCOME = {NO_STATUS, CANCELED, DEADLINE_EXCEEDED, INTERNAL, UNAVAILABLE, DATA_LOSS}
STALE_TOKEN = ("invalid auth token", "revision of auth store is old")
NO_SPACE = "database space exceeded"
TRANSIENT = (*STALE_TOKEN, "too many requests", NO_SPACE, "not supported for learner")
AUTH_ERRORS = ("permission denied", "user name is empty")
REPEATABLE = (*AUTH_ERRORS, "lease not found", "election: ", "mvcc: ")
"""The errors with the code Unknown that depend only on the cluster's data. The lock and election services send them."""
WAITING_RPCS = ("Lock.Lock", "Election.Campaign")
AUTH_READS = ("Get", "List", "Status", "Authenticate")


def is_transient(call: UnaryCall) -> bool:
    """Return whether a recorded request has an unknown outcome or failed with a temporary error.

    A replay cannot reproduce such a result.
    """
    if call.code == UNKNOWN:
        return not any(text in call.error for text in REPEATABLE)
    return call.code in NO_OUTCOME or (call.code != 0 and any(text in call.error for text in TRANSIENT))


def is_auth_error(text: str) -> bool:
    return any(error in text for error in (*AUTH_ERRORS, *STALE_TOKEN))


def changes_auth(name: str) -> bool:
    """Return whether an RPC changes users or roles, or turns authentication on or off."""
    return name.startswith("Auth.") and not name.endswith(AUTH_READS)


def has_written(exchange: DecodedCall) -> bool:
    """Return whether the recorded response proves that the request wrote to the store.

    In that case, the revision in the response header is the revision that the request created.
    """
    return exchange.response is not None and (exchange.rpc == "Election.Proclaim" or _has_written(exchange.response))


def _has_written(response: Any) -> bool:
    if isinstance(response, rpc.TxnResponse):
        return any(
            _has_written(getattr(op, op.WhichOneof("response") or "response_range")) for op in response.responses
        )
    return isinstance(response, rpc.PutResponse) or bool(getattr(response, "deleted", 0))


def could_write(exchange: DecodedCall) -> bool:
    """Return whether a request might create a revision if it succeeds."""
    if exchange.rpc.startswith(("Lock.", "Election.")):
        return exchange.rpc != "Election.Leader"
    writes = rpc.PutRequest | rpc.DeleteRangeRequest | rpc.LeaseRevokeRequest
    return any(isinstance(each, writes) for each in operations(exchange.request))


def leases_of(exchange: DecodedCall) -> set[int]:
    """Return the leases that a request uses."""
    if exchange.rpc.startswith("Lease."):
        granted = exchange.rpc == "Lease.LeaseGrant" and exchange.response is not None
        return {getattr(exchange.response if granted else exchange.request, "ID", 0)} - {0}
    if exchange.rpc == "Lock.Lock" and exchange.response is not None:  # The server may have chosen the lease.
        return {int(exchange.response.key.rpartition(b"/")[2], 16)}
    if exchange.rpc == "Election.Campaign" and exchange.response is not None:
        return {exchange.response.leader.lease}
    return {getattr(each, "lease", 0) for each in operations(exchange.request) if not isinstance(each, rpc.Compare)} - {
        0
    }


def granted_ttl(exchange: DecodedCall) -> int:
    """Return the lease's granted TTL from a recorded response, or 0 if the response has no TTL."""
    if exchange.response is None or not exchange.rpc.startswith("Lease."):
        return 0
    return int(getattr(exchange.response, "grantedTTL", getattr(exchange.response, "TTL", 0)))


def reports_missing_lease(exchange: DecodedCall) -> bool:
    """Return whether the recorded outcome shows that a lease does not exist.

    LeaseKeepAlive and LeaseTimeToLive report a missing lease in a successful response. Other RPCs return an error.
    """
    if exchange.response is None:
        return "lease not found" in exchange.call.error
    return exchange.rpc in ("Lease.LeaseKeepAlive", "Lease.LeaseTimeToLive") and not granted_ttl(exchange)


def requested_revisions(exchange: DecodedCall) -> list[int]:
    """Return the revisions that a request explicitly asks to read or compact."""
    return [revision for each in operations(exchange.request) if (revision := getattr(each, "revision", 0)) > 0]


def error_depends_on_keys(exchange: DecodedCall) -> bool:
    """Return whether a request's error depends on the stored keys, which a concurrent write could change."""
    error = exchange.call.error
    if "key not found" in error or "election: " in error:
        return True
    if "permission denied" in error:  # The permission to use a lease depends on the keys of that lease.
        return exchange.rpc == "Lease.LeaseLeases" or bool(leases_of(exchange))
    has_branches = any(isinstance(each, rpc.Compare) for each in operations(exchange.request))
    return has_branches and ("lease not found" in error or "mvcc: required revision" in error)
