"""Lets ``pyetcd.testing`` send requests directly to its in-process server, without a network connection.

Each request is submitted as a Raft proposal with the permissions of the ``root`` user.
"""

from __future__ import annotations

import asyncio
import os
from base64 import b64encode
from collections.abc import Iterable

from google.protobuf.message import Message

from pyetcd.errors import EtcdError
from pyetcd.member.proposal import Result
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.server.member_builder import MemberParts
from pyetcd.state.apply.result import ApplyResult
from pyetcd.state.auth.passwords import MIN_COST, SALT_BYTES, hash_password

ROOT = "root"


async def propose(parts: MemberParts, field: str, request: Message) -> ApplyResult:
    """Submit ``request`` as a Raft proposal, and return the result of applying it.

    ``field`` is the name of the InternalRaftRequest field that holds this type of request. Raises EtcdError if the
    request fails.
    """
    done: asyncio.Future[ApplyResult] = asyncio.get_running_loop().create_future()

    def answered(result: Result) -> None:
        if isinstance(result, EtcdError):
            done.set_exception(result)
        else:
            done.set_result(result)

    parts.guard.propose_as_root(field, request.SerializeToString(), request, answered)
    return await done


async def put_all(parts: MemberParts, items: Iterable[tuple[bytes, bytes]]) -> None:
    """Put all items in the given order, with a separate revision for each item."""
    await asyncio.gather(*(propose(parts, "put", rpc.PutRequest(key=key, value=value)) for key, value in items))


async def enable_auth(parts: MemberParts, password: str) -> None:
    """Create the ``root`` user and enable authentication, unless authentication is already enabled."""
    if parts.member.auth.enabled:
        return
    record = hash_password(password.encode(), MIN_COST, os.urandom(SALT_BYTES))
    steps: dict[str, Message] = {
        "auth_user_add": rpc.AuthUserAddRequest(
            name=ROOT, hashedPassword=b64encode(record).decode(), options={"no_password": False}
        ),
        "auth_role_add": rpc.AuthRoleAddRequest(name=ROOT),
        "auth_user_grant_role": rpc.AuthUserGrantRoleRequest(user=ROOT, role=ROOT),
        "auth_enable": rpc.AuthEnableRequest(),
    }
    for field, request in steps.items():
        await propose(parts, field, request)
