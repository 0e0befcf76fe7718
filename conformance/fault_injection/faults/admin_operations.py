"""Faults that perform an administrative operation.

The operations are transferring leadership, replacing a member and enabling authentication.
"""

from __future__ import annotations

from contextlib import suppress

import grpc
from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import Message
from pyetcd.pb import rpc_pb2 as rpc

from ..consistency import check_revisions
from ..sandbox.node import Node
from .snapshots import write_past_log_retention
from .target_member import FaultTarget

PASSWORD, KEY = "hunt", b"guarded"


def move_leader(target: FaultTarget) -> None:
    target.cluster.leader().transfer_leadership(target.node)


def replace(target: FaultTarget) -> None:
    """Kill a member and delete its data, remove it from the cluster, and add a new member in its place."""
    node = target.node
    target.cluster.wait_for_all()
    node.kill()
    _retry_request(target, "Cluster/MemberRemove", rpc.MemberRemoveRequest(ID=node.id), ok_error="not found")
    node.delete_data()
    _retry_request(target, "Cluster/MemberAdd", rpc.MemberAddRequest(peerURLs=[node.peer_url]))
    for other in target.others:  # the new member may request the member list from any member
        target.cluster.wait_for(other)
    node.configure("existing", target.cluster.nodes)
    target.start(node)


def authentication_while_behind(target: FaultTarget) -> None:
    """Test that a member applies authentication changes that it receives in a snapshot.

    While the target member is down, the function enables authentication and adds a user. After the member has caught up
    from a snapshot, the function writes a key as the new user, and checks that all members reach the same revision.
    """
    with target.workload.suspended():
        user = f"writer-{check_revisions(target.cluster)}"
        _enable_auth_while_down(target, user)
        target.cluster.retry(lambda: _token(target.node, user), f"member {target.node.name} rejected authentication")
        _retry_request(target, "KV/Put", rpc.PutRequest(key=KEY), user=user)
        _retry_request(target, "Auth/AuthDisable", rpc.AuthDisableRequest(), user="root", ok_error="not enabled")
        check_revisions(target.cluster)


def _enable_auth_while_down(target: FaultTarget, user: str) -> None:
    target.node.kill()
    target.cluster.leader(exclude=target.node)
    _add_user(target, "root")
    _add_user(target, user)
    with suppress(grpc.RpcError):
        write_past_log_retention(target)
    _retry_request(target, "Auth/AuthEnable", rpc.AuthEnableRequest(), ok_error="user name is empty")
    target.node.launch()


def _add_user(target: FaultTarget, name: str) -> None:
    permission = rpc.AuthRoleGrantPermissionRequest(name=name, perm={"permType": "READWRITE", "key": KEY})
    _retry_request(target, "Auth/RoleAdd", rpc.AuthRoleAddRequest(name=name))
    _retry_request(target, "Auth/RoleGrantPermission", permission)
    _retry_request(target, "Auth/UserAdd", rpc.AuthUserAddRequest(name=name, password=PASSWORD))
    _retry_request(target, "Auth/UserGrantRole", rpc.AuthUserGrantRoleRequest(user=name, role=name))


def _token(node: Node, user: str) -> str:
    request = rpc.AuthenticateRequest(name=user, password=PASSWORD)
    return node.call("Auth/Authenticate", request, rpc.AuthenticateResponse, 5).token


def _retry_request(
    target: FaultTarget, path: str, request: Message, *, user: str = "", ok_error: str = "already exist"
) -> None:
    """Send a request to one of the members that the fault does not affect, and retry on failure.

    An error counts as success if its message contains ``ok_error``. Such an error shows that an earlier attempt was
    applied and its response was lost.
    """
    node = target.others[0]

    def call() -> bool:
        try:
            node.call(path, request, Empty, token=_token(node, user) if user else "")
        except grpc.RpcError as error:
            if ok_error not in (error.details() or ""):
                raise
        return True

    target.cluster.retry(call, f"{path} failed")
