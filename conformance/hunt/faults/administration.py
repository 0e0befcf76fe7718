"""Administrative operations as faults: leadership transfer, member replacement and enabling authentication."""

from __future__ import annotations

from contextlib import suppress

import grpc
from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import Message
from pyetcd.pb import rpc_pb2 as rpc

from ..consistency import check_revisions
from ..sandbox.node import Node
from .snapshots import outrun
from .target import FaultTarget

PASSWORD, KEY = "hunt", b"guarded"


def move_leader(victim: FaultTarget) -> None:
    victim.cluster.leader().hand_over(victim.node)


def replace(victim: FaultTarget) -> None:
    """Kill a member and delete its data, remove it from the cluster, and add a new member in its place."""
    node = victim.node
    victim.cluster.settle()
    node.kill()
    _order(victim, "Cluster/MemberRemove", rpc.MemberRemoveRequest(ID=node.id), done="not found")
    node.lose_data()
    _order(victim, "Cluster/MemberAdd", rpc.MemberAddRequest(peerURLs=[node.peer_url]))
    for other in victim.others:  # the new member may request the member list from any of them
        victim.cluster.wait_for(other)
    node.configure("existing", victim.cluster.nodes)
    victim.start(node)


def authentication_while_behind(victim: FaultTarget) -> None:
    """Make a member learn about authentication and a user from a snapshot. It must then apply that user's writes."""
    with victim.crowd.silent():
        user = f"writer-{check_revisions(victim.cluster)}"
        _enable_while_away(victim, user)
        victim.cluster.insist(lambda: _token(victim.node, user), f"member {victim.node.name} rejected authentication")
        _order(victim, "KV/Put", rpc.PutRequest(key=KEY), user=user)
        _order(victim, "Auth/AuthDisable", rpc.AuthDisableRequest(), user="root", done="not enabled")
        check_revisions(victim.cluster)


def _enable_while_away(victim: FaultTarget, user: str) -> None:
    victim.node.kill()
    victim.cluster.leader(besides=victim.node)
    _add_user(victim, "root")
    _add_user(victim, user)
    with suppress(grpc.RpcError):
        outrun(victim)
    _order(victim, "Auth/AuthEnable", rpc.AuthEnableRequest(), done="user name is empty")
    victim.node.launch()


def _add_user(victim: FaultTarget, name: str) -> None:
    permission = rpc.AuthRoleGrantPermissionRequest(name=name, perm={"permType": "READWRITE", "key": KEY})
    _order(victim, "Auth/RoleAdd", rpc.AuthRoleAddRequest(name=name))
    _order(victim, "Auth/RoleGrantPermission", permission)
    _order(victim, "Auth/UserAdd", rpc.AuthUserAddRequest(name=name, password=PASSWORD))
    _order(victim, "Auth/UserGrantRole", rpc.AuthUserGrantRoleRequest(user=name, role=name))


def _token(node: Node, user: str) -> str:
    request = rpc.AuthenticateRequest(name=user, password=PASSWORD)
    return node.call("Auth/Authenticate", request, rpc.AuthenticateResponse, 5).token


def _order(victim: FaultTarget, path: str, request: Message, *, user: str = "", done: str = "already exist") -> None:
    """Retry a request on another member until it succeeds or fails with ``done``, because a response may be lost."""
    node = victim.others[0]

    def call() -> bool:
        try:
            node.call(path, request, Empty, token=_token(node, user) if user else "")
        except grpc.RpcError as error:
            if done not in (error.details() or ""):
                raise
        return True

    victim.cluster.insist(call, f"{path} failed")
