"""Query the version, IDs and counters of an endpoint before a run."""

from __future__ import annotations

from collections.abc import Container
from dataclasses import dataclass

import grpc
from google.protobuf.message import Message
from pyetcd.grpc_client.unsupported_keys import unsupported_key_hint
from pyetcd.launch.etcd_process import LOCALHOST, NAME
from pyetcd.pb import rpc_pb2

from ..case_format.id_mapping import IdMapping
from .client import ResponseT, decode, to_status

FRESH_TERM, FRESH_INDEX = 2, 4
"""The values of raft_term and raftIndex on a new single node."""
UNIMPLEMENTED = (grpc.StatusCode.UNIMPLEMENTED,)
"""The status code for a service that the server does not implement."""
AUTH_ERRORS = ("user name is empty", "user name not found", "permission denied", "authentication failed")
ONLY_KUBERNETES = (
    "the server does not implement DeleteRange, which is typical of servers that are built only for Kubernetes, "
    "such as kine. Only the requests and fields that Kubernetes uses are tested (as with --kubernetes)"
)


class CannotTest(RuntimeError):
    """The endpoint cannot be tested. The message is one sentence for the user, and the exit status is 2."""


class ServerInUse(CannotTest):
    """Raised if other clients are writing to the server under test. The test run stops without changing their keys."""


@dataclass
class Probe:
    """The version, IDs, counters and members that an endpoint reported."""

    version: str
    mapping: IdMapping
    members: list[rpc_pb2.Member]


def probe(channel: grpc.Channel) -> Probe:
    """Query the endpoint without modifying it. Raises CannotTest if it does not respond like an etcd member."""
    everything = rpc_pb2.RangeRequest(key=b"\0", count_only=True)
    try:
        auth = call_rpc(
            channel, "Auth/AuthStatus", rpc_pb2.AuthStatusRequest(), rpc_pb2.AuthStatusResponse, empty_if=UNIMPLEMENTED
        )
        keys = call_rpc(channel, "KV/Range", everything, rpc_pb2.RangeResponse)
        members = list_members(channel)
        status = call_rpc(channel, "Maintenance/Status", rpc_pb2.StatusRequest(), rpc_pb2.StatusResponse)
    except grpc.RpcError as error:
        raise CannotTest(describe_probe_failure(error)) from None
    (member,) = members if len(members) == 1 else (rpc_pb2.Member(),)
    mapping = IdMapping(
        cluster_id=status.header.cluster_id,
        member_id=status.header.member_id,
        revision=keys.header.revision - 1,
        raft_term=status.raftTerm - FRESH_TERM,
        raft_index=status.raftIndex - FRESH_INDEX,
        names=_names(member),
        multi_node=len(members) > 1,
        auth_revision=max(0, auth.authRevision - 1),
    )
    return Probe(status.version, mapping, members)


def _names(member: rpc_pb2.Member) -> dict[str, str]:
    """Map the member's actual name and URLs to the name and URLs that the test cases expect.

    A name or URL that already has the expected value is omitted.
    """
    pairs = {member.name: NAME}
    pairs.update(dict.fromkeys(member.clientURLs[:1], LOCALHOST.client))
    pairs.update(dict.fromkeys(member.peerURLs[:1], LOCALHOST.peer))
    return {actual: recorded for actual, recorded in pairs.items() if actual and actual != recorded}


def list_members(channel: grpc.Channel) -> list[rpc_pb2.Member]:
    """Return all members in order of ID, or an empty list if the server has no Cluster service.

    Raises grpc.RpcError.
    """
    request = rpc_pb2.MemberListRequest()
    return list(
        call_rpc(channel, "Cluster/MemberList", request, rpc_pb2.MemberListResponse, empty_if=UNIMPLEMENTED).members
    )


def call_rpc(
    channel: grpc.Channel,
    path: str,
    request: Message,
    response_type: type[ResponseT],
    *,
    token: str = "",
    timeout: float = 10,
    empty_if: Container[grpc.StatusCode] = (),
) -> ResponseT:
    """Send a unary request, and return the response, decoded as ``response_type``.

    If the request fails with a status code that is in ``empty_if``, the function returns an empty response. Any other
    failure raises grpc.RpcError.
    """
    metadata = [("token", token)] if token else []
    call = channel.unary_unary("/etcdserverpb." + path)
    try:
        return decode(response_type, call(request.SerializeToString(), metadata=metadata, timeout=timeout))
    except grpc.RpcError as error:
        if (grpc.StatusCode.UNIMPLEMENTED if is_unimplemented(error) else error.code()) in empty_if:
            return response_type()
        error.add_note(f"{path.replace('/', '.')} failed with")
        raise


def is_auth_enabled(channel: grpc.Channel) -> bool:
    """Return whether authentication is enabled, with or without credentials. Raises grpc.RpcError."""
    try:
        return call_rpc(channel, "Auth/AuthStatus", rpc_pb2.AuthStatusRequest(), rpc_pb2.AuthStatusResponse).enabled
    except grpc.RpcError as error:
        if any(text in (error.details() or "") for text in AUTH_ERRORS):  # etcd 3.5 and 3.6 answer only root.
            return True
        if not is_unimplemented(error):
            raise
    try:  # etcd 3.4 has no AuthStatus.
        call_rpc(channel, "Auth/Authenticate", rpc_pb2.AuthenticateRequest(), rpc_pb2.AuthenticateResponse)
    except grpc.RpcError as error:
        return any(text in (error.details() or "") for text in AUTH_ERRORS)
    return False


def serves_only_kubernetes(channel: grpc.Channel) -> bool:
    """Return whether the server lacks the DeleteRange RPC, as Kubernetes-only servers such as kine do.

    The request that tests for the RPC deletes no keys.
    """
    try:
        call_rpc(channel, "KV/DeleteRange", rpc_pb2.DeleteRangeRequest(), rpc_pb2.DeleteRangeResponse)
    except grpc.RpcError as error:
        return is_unimplemented(error)
    return False


def is_unimplemented(error: grpc.RpcError) -> bool:
    """Return whether ``error`` means that the server does not implement the RPC.

    The etcd-compatible server kine reports an unimplemented RPC with ``StatusCode.UNKNOWN`` and a message that contains
    "is not supported".
    """
    reported_as_unknown = error.code() is grpc.StatusCode.UNKNOWN and "is not supported" in (error.details() or "")
    return reported_as_unknown or error.code() in UNIMPLEMENTED


def describe_probe_failure(error: grpc.RpcError) -> str:
    status = to_status(error)
    text = error.details() or "no response"
    if status.code in ("Unavailable", "DeadlineExceeded"):
        return f"the endpoint cannot be reached: {text}{_hint(text)}"
    return (
        f"the endpoint does not respond like an etcd server ({status.code}: {text}). "
        "Check that the URL is the client URL of an etcd server"
    )


def _hint(text: str) -> str:
    """Return advice to append to the connection error ``text`` if the error suggests a TLS problem, or else ""."""
    if "CERTIFICATE_VERIFY_FAILED" in text:
        return ". Check that --cacert has the CA of the server's certificate, and that the certificate names this host"
    if "WRONG_VERSION_NUMBER" in text or "Handshake read failed" in text:
        return ". The server does not use TLS, so use an http:// URL"
    if "andshake" in text or "SSL" in text:
        return ". The TLS handshake failed. Check --cacert, --cert and --key" + unsupported_key_hint(text)
    if "ocket closed" in text:
        return ". If the server uses TLS, use an https:// URL and --cacert"
    return ""
