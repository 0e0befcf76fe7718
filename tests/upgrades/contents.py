"""The contents of the recorded data directories, and the requests whose responses must not change between versions."""

from __future__ import annotations

from typing import Any

from google.protobuf.json_format import MessageToDict

from pyetcd.pb import rpc_pb2 as rpc
from tests.clusters.raw_requests import OK, call

ALL = {"key": b"\0", "range_end": b"\0"}
LEASE, LEASE_SECONDS = 7001, 9_000_000_000  # the maximum TTL
ROOT = rpc.AuthenticateRequest(name="root", password="word")
Metadata = tuple[tuple[str, str], ...]

USERS = (
    ("Auth/UserAdd", rpc.AuthUserAddRequest(name="root", password="word")),
    ("Auth/UserAdd", rpc.AuthUserAddRequest(name="reader", password="other")),
    ("Auth/RoleAdd", rpc.AuthRoleAddRequest(name="root")),
    ("Auth/RoleAdd", rpc.AuthRoleAddRequest(name="reads")),
    (
        "Auth/RoleGrantPermission",
        rpc.AuthRoleGrantPermissionRequest(name="reads", perm={"key": b"key/", "range_end": b"key0", "permType": 0}),
    ),
    ("Auth/UserGrantRole", rpc.AuthUserGrantRoleRequest(user="root", role="root")),
    ("Auth/UserGrantRole", rpc.AuthUserGrantRoleRequest(user="reader", role="reads")),
    ("Auth/AuthEnable", rpc.AuthEnableRequest()),
)

QUESTIONS = (
    ("KV/Range", rpc.RangeRequest(**ALL), rpc.RangeResponse),
    ("KV/Range", rpc.RangeRequest(**ALL, revision=50), rpc.RangeResponse),
    ("Maintenance/HashKV", rpc.HashKVRequest(), rpc.HashKVResponse),
    ("Lease/LeaseLeases", rpc.LeaseLeasesRequest(), rpc.LeaseLeasesResponse),
    ("Lease/LeaseTimeToLive", rpc.LeaseTimeToLiveRequest(ID=LEASE, keys=True), rpc.LeaseTimeToLiveResponse),
    ("Auth/AuthStatus", rpc.AuthStatusRequest(), rpc.AuthStatusResponse),
    ("Auth/UserList", rpc.AuthUserListRequest(), rpc.AuthUserListResponse),
    ("Auth/UserGet", rpc.AuthUserGetRequest(name="reader"), rpc.AuthUserGetResponse),
    ("Auth/RoleGet", rpc.AuthRoleGetRequest(role="reads"), rpc.AuthRoleGetResponse),
    ("Cluster/MemberList", rpc.MemberListRequest(), rpc.MemberListResponse),
)


def ask(endpoint: str, method: str, request: Any, metadata: Metadata = ()) -> bytes:
    """Send a request, assert that it succeeds, and return the response bytes."""
    status, answer = call(endpoint, method, request, metadata)
    assert status == OK, f"{method}: {status} {answer}"
    return bytes(answer)


def token(endpoint: str) -> Metadata:
    """Authenticate as root, and return the gRPC metadata with the auth token."""
    return (("token", rpc.AuthenticateResponse.FromString(ask(endpoint, "Auth/Authenticate", ROOT)).token),)


def write_first(endpoint: str) -> None:
    """Write keys with a compacted history, a lease, users and roles."""
    ask(endpoint, "Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=LEASE, TTL=LEASE_SECONDS))
    for number in range(60):
        ask(endpoint, "KV/Put", rpc.PutRequest(key=b"key/%d" % (number % 20), value=b"value %d" % number))
    ask(endpoint, "KV/Put", rpc.PutRequest(key=b"leased", value=b"for long", lease=LEASE))
    ask(endpoint, "KV/DeleteRange", rpc.DeleteRangeRequest(key=b"key/1", range_end=b"key/2"))
    ask(endpoint, "KV/Compact", rpc.CompactionRequest(revision=40, physical=True))
    for method, request in USERS:
        ask(endpoint, method, request)


def write_last(endpoint: str) -> None:
    """Write transactions that may be only in the WAL if the process is killed immediately afterward."""
    administrator = token(endpoint)
    for number in range(10):
        put = rpc.PutRequest(key=b"late/%d" % number, value=b"value")
        delete = rpc.DeleteRangeRequest(key=b"key/%d" % number)
        operations = [rpc.RequestOp(request_put=put), rpc.RequestOp(request_delete_range=delete)]
        ask(endpoint, "KV/Txn", rpc.TxnRequest(success=operations), administrator)


def answers(endpoint: str) -> list[dict[str, Any]]:
    """Return the response to every request in QUESTIONS, without the fields that time and restarts change."""
    administrator = token(endpoint)
    found = []
    for method, request, reply in QUESTIONS:
        answer = MessageToDict(reply.FromString(ask(endpoint, method, request, administrator)))
        answer.get("header", {}).pop("raftTerm", None)
        answer.pop("TTL", None)
        found.append({"call": method, **answer})
    return found


def next_revision(endpoint: str) -> int:
    """Write a key, and return the revision of the write."""
    put = rpc.PutRequest(key=b"new", value=b"value")
    return int(rpc.PutResponse.FromString(ask(endpoint, "KV/Put", put, token(endpoint))).header.revision)


def without_identity(found: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Return the responses without the parts that depend on a member's URLs."""
    kept = [answer for answer in found if answer["call"] != "Cluster/MemberList"]
    return [{**answer, "header": answer["header"].get("revision")} for answer in kept]
