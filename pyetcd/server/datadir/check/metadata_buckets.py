"""Checks the lease, auth, alarm and member buckets, including the references between their records."""

from __future__ import annotations

from google.protobuf.message import DecodeError

from pyetcd.pb import auth_pb2 as authpb
from pyetcd.pb import lease_pb2 as leasepb
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.server.datadir.check.report import Part, format_key
from pyetcd.server.datadir.check.revisions import RowHistory
from pyetcd.state.auth.records import ENABLED_KEY, REVISION_KEY
from pyetcd.state.cluster.membership import MemberInfo
from pyetcd.state.mvcc.backend import Backend, Bucket

ROOT = "root"


def check_leases(backend: Backend, history: RowHistory, part: Part) -> None:
    """Check that every lease is readable, and that the lease of every attached key exists."""
    known: set[int] = set()
    for raw, value in backend.scan(Bucket.LEASE, b"", None):
        try:
            lease = leasepb.Lease.FromString(value)
        except DecodeError:
            part.add_problem(f"lease {raw.hex()}: cannot decode the record")
            continue
        known.add(lease.ID)
        if raw != (lease.ID & 0xFFFFFFFFFFFFFFFF).to_bytes(8, "big") or lease.TTL <= 0:
            part.add_problem(
                f"lease {raw.hex()}: the record has a wrong ID or an invalid TTL (ID {lease.ID:x}, TTL {lease.TTL})"
            )
    bound = 0
    for key, (_, _, lease_id) in history.newest.items():
        if lease_id:
            bound += 1
            if lease_id not in known:
                part.add_problem(f"key {format_key(key)} is attached to lease {lease_id:x}, which does not exist")
    part.detail = f"{len(known)} leases, {bound} attached keys"


def check_auth(backend: Backend, part: Part) -> None:
    """Check the stored users and roles, and check that every role granted to a user exists.

    If authentication is enabled, a root user must also exist.
    """
    roles = {key.decode() for key, value in backend.scan(Bucket.AUTH_ROLES, b"", None) if _role(key, value, part)}
    users = {}
    for key, value in backend.scan(Bucket.AUTH_USERS, b"", None):
        user = _user(key, value, part)
        if user is not None:
            users[key.decode()] = set(user.roles)
    for name, granted in users.items():
        for role in sorted(granted - roles - {ROOT}):  # the root role can be granted without being created
            part.add_problem(f"user {name!r} has the role {role!r}, which does not exist")
    enabled = backend.get(Bucket.AUTH, ENABLED_KEY) == b"\x01"
    if enabled and ROOT not in users.get(ROOT, ()):
        part.add_problem("authentication is enabled, but there is no root user with the root role")
    if (enabled or users or roles) and len(backend.get(Bucket.AUTH, REVISION_KEY) or b"") != 8:
        part.add_problem("the database contains authentication data, but no auth revision")
    part.detail = f"{'on' if enabled else 'off'}, {len(users)} users, {len(roles)} roles"


def _role(key: bytes, value: bytes, part: Part) -> bool:
    try:
        if authpb.Role.FromString(value).name == key:
            return True
    except DecodeError:
        pass
    part.add_problem(f"role {format_key(key)}: the record is corrupt or belongs to another role")
    return False


def _user(key: bytes, value: bytes, part: Part) -> authpb.User | None:
    try:
        user = authpb.User.FromString(value)
        if user.name == key:
            return user
    except DecodeError:
        pass
    part.add_problem(f"user {format_key(key)}: the record is corrupt or contains a different user name")
    return None


def check_alarms(backend: Backend, part: Part) -> None:
    """Check that the alarms are readable, and add a note for each active alarm."""
    rows = backend.scan(Bucket.ALARM, b"", None)
    for key, _ in rows:
        try:
            alarm = rpc.AlarmMember.FromString(key)
        except DecodeError:
            part.add_problem(f"alarm {key.hex()}: cannot decode the record")
            continue
        part.notes.append(f"alarm {rpc.AlarmType.Name(alarm.alarm)} of member {alarm.memberID:x} is active")
    part.detail = f"{len(rows)} alarms"


def read_members(backend: Backend, part: Part) -> dict[int, MemberInfo]:
    """Return the members by ID, and add any problems with their records to the report section ``part``.

    It is a problem if a record cannot be decoded, is stored under the wrong ID, or belongs to a removed member.
    """
    members: dict[int, MemberInfo] = {}
    for key, value in backend.scan(Bucket.MEMBERS, b"", None):
        try:
            member = MemberInfo.from_json(value)
        except (ValueError, KeyError, TypeError):
            part.add_problem(f"member {format_key(key)}: cannot decode the record")
            continue
        members[member.id] = member
        if key != b"%x" % member.id:
            part.add_problem(f"member {format_key(key)}: the record belongs to member {member.id:x}")
    for key, _ in backend.scan(Bucket.MEMBERS_REMOVED, b"", None):
        if key in {b"%x" % identity for identity in members}:
            part.add_problem(f"member {format_key(key)} is listed both as a current member and as a removed member")
    return members
