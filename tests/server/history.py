"""Fills a server with every kind of data that a data directory can contain, and reads that data back for comparison."""

from __future__ import annotations

import hashlib
import os
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import grpc

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.storage.wal_reader import read_wal
from tests.clusters.raw_requests import Connection
from tests.servers import LOW_BCRYPT_COST, Server

BATCH = 1000
MORE_OPS = "--max-txn-ops=5000"
FLAGS = (MORE_OPS, LOW_BCRYPT_COST)
NOSPACE = 1


class Client(Connection):
    """Sends requests by method name, such as ``KV/Range``, on one connection. ``user`` is also the password."""

    def __init__(self, server: Server, user: str = "") -> None:
        super().__init__(server.endpoint)
        if user:
            token = self("Auth/Authenticate", "AuthenticateRequest", name=user, password=user).token
            self.metadata = [("token", token)]

    def __call__(self, method: str, request: str, **fields: Any) -> Any:
        answer = getattr(rpc, request.removesuffix("Request") + "Response")
        return self.call(method, getattr(rpc, request)(**fields), answer)

    def save(self, path: Path) -> None:
        """Save a snapshot to a file."""
        stream = self.channel.unary_stream(
            "/etcdserverpb.Maintenance/Snapshot", response_deserializer=rpc.SnapshotResponse.FromString
        )
        with path.open("wb") as file:
            for part in stream(b"", metadata=self.metadata):
                file.write(part.blob)

    def put(self, key: str, value: str, lease: int = 0) -> None:
        self("KV/Put", "PutRequest", key=key.encode(), value=value.encode(), lease=lease)

    def get(self, key: str) -> str:
        (kv,) = self("KV/Range", "RangeRequest", key=key.encode()).kvs
        return str(kv.value.decode())


def fill(server: Server, keys: int, *, alarm: bool = False) -> None:
    """Write ``keys`` keys with distinct values, create users and roles, and enable authentication.

    A tenth of the keys are overwritten, and some keys are deleted or attached to leases. The server must run with
    FLAGS.
    """
    with Client(server) as call:
        leases = [call("Lease/LeaseGrant", "LeaseGrantRequest", TTL=ttl).ID for ttl in (50_000, 90_000)]
        for low in range(0, keys, BATCH):
            call("KV/Txn", "TxnRequest", success=_puts(range(low, min(low + BATCH, keys)), "first", 0))
        for low in range(0, keys // 10, BATCH):
            numbers = range(low, min(low + BATCH, keys // 10))
            call("KV/Txn", "TxnRequest", success=_puts(numbers, "again", leases[low // BATCH % 2]))
        call("KV/DeleteRange", "DeleteRangeRequest", key=key(3).encode(), range_end=key(7).encode())
        call.put(key(4), "reborn", leases[1])
        revision = call("KV/Range", "RangeRequest", key=b"x").header.revision
        call("KV/Compact", "CompactionRequest", revision=revision - 2, physical=True)
        for name, value in ((key(1), "after"), (key(5), "after"), ("empty", ""), ("large", "z" * 100_000)):
            call.put(name, value)
        if alarm:
            call("Maintenance/Alarm", "AlarmRequest", action=1, memberID=77, alarm=NOSPACE)
        _protect(call)


def _protect(call: Client) -> None:
    for user in ("root", "bob"):
        call("Auth/UserAdd", "AuthUserAddRequest", name=user, password=user)
    call("Auth/UserAdd", "AuthUserAddRequest", name="nobody", options={"no_password": True})
    for role in ("root", "reader"):
        call("Auth/RoleAdd", "AuthRoleAddRequest", name=role)
    permission = {"permType": 2, "key": b"key/", "range_end": b"key0"}
    call("Auth/RoleGrantPermission", "AuthRoleGrantPermissionRequest", name="reader", perm=permission)
    for user, role in (("root", "root"), ("bob", "reader")):
        call("Auth/UserGrantRole", "AuthUserGrantRoleRequest", user=user, role=role)
    call("Auth/AuthEnable", "AuthEnableRequest")


def key(number: int) -> str:
    return f"key/{number:07}"


def _puts(numbers: range, word: str, lease: int) -> list[rpc.RequestOp]:
    return [
        rpc.RequestOp(request_put=rpc.PutRequest(key=key(n).encode(), value=f"{word} {n}".encode() * 3, lease=lease))
        for n in numbers
    ]


def read_everything(server: Server) -> dict[str, Any]:
    """Query all data that fill() created. Servers with the same history return equal results."""
    with Client(server, "root") as call, Client(server, "bob") as bob:
        header = call("Maintenance/Status", "StatusRequest").header
        users = call("Auth/UserList", "AuthUserListRequest").users
        found = {
            "identity": (header.cluster_id, header.member_id),
            "revision": header.revision,
            "members": str(call("Cluster/MemberList", "MemberListRequest").members),
            "alarms": str(call("Maintenance/Alarm", "AlarmRequest").alarms),
            "users": {user: list(call("Auth/UserGet", "AuthUserGetRequest", name=user).roles) for user in users},
            "role": str(call("Auth/RoleGet", "AuthRoleGetRequest", role="reader").perm),
            "auth revision": call("Auth/AuthStatus", "AuthStatusRequest").authRevision,
            "leases": dict(_leases(call)),
            "bob reads": bob.get(key(1)),
            "bob is refused": _refusal(bob, "large"),
        }
        for revision in (header.revision, header.revision - 3):
            found |= _history(call, revision)
    return found


def _leases(call: Client) -> Iterator[tuple[int, tuple[int, str]]]:
    for lease in call("Lease/LeaseLeases", "LeaseLeasesRequest").leases:
        told = call("Lease/LeaseTimeToLive", "LeaseTimeToLiveRequest", ID=lease.ID, keys=True)
        yield lease.ID, (told.grantedTTL, _digest(b"".join(sorted(told.keys))))


def _refusal(call: Client, name: str) -> str:
    try:
        return call.get(name)
    except grpc.RpcError as error:
        return str(error.details())


def _history(call: Client, revision: int) -> dict[str, Any]:
    hashed = call("Maintenance/HashKV", "HashKVRequest", revision=revision)
    store = call("KV/Range", "RangeRequest", key=b"\0", range_end=b"\0", revision=revision)
    store.ClearField("header")
    return {
        f"hash at {revision}": (hashed.hash, hashed.compact_revision),
        f"store at {revision}": (store.count, _digest(store.SerializeToString(deterministic=True))),
    }


def _digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


def fingerprint(folder: Path) -> dict[str, tuple[int, int, str]]:
    """Return the size, modification time and content hash of every file in the directory tree, by path."""
    return {str(path.relative_to(folder)): _file(path) for path in sorted(folder.rglob("*")) if path.is_file()}


def _file(path: Path) -> tuple[int, int, str]:
    with path.open("rb") as file:
        digest = hashlib.file_digest(file, "sha256").hexdigest()
    return path.stat().st_size, path.stat().st_mtime_ns, digest


def trim_preallocated_space(data_dir: Path) -> Path:
    """Remove the 64 MB of zeros that are preallocated at the end of the WAL, so that copying is fast."""
    log = read_wal(str(data_dir / "member" / "wal"))
    os.truncate(log.segments[-1].path, log.tail_offset)
    return data_dir


def copy(data_dir: Path, target: Path) -> None:
    """Copy a data directory as an administrator would."""
    shutil.copytree(data_dir, target, symlinks=True)
