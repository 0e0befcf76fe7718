"""The moves that send key-value requests at the edges of a user's permissions."""

from __future__ import annotations

from . import full_moves as full
from .boundary_values import LEASE_IDS, BoundaryValues
from .kubernetes_moves import Move, Steps

PASSWORD = "p"
ROLES = ("r1", "r2")


def _log_in(name: str) -> str:
    return f'Auth.Authenticate name: "{name}" password: "{PASSWORD}"\n  capture {name} = token'


def enable(v: BoundaryValues) -> Steps:
    for user, roles in {"root": ("root",), "user": ROLES}.items():
        yield f'Auth.UserAdd name: "{user}" password: "{PASSWORD}"'
        for role in roles:
            yield f'Auth.RoleAdd name: "{role}"'
            yield f'Auth.UserGrantRole user: "{user}" role: "{role}"'
    yield "Auth.AuthEnable"
    v.model.auth = True
    yield from map(_log_in, ("root", "user"))


def change_permission(v: BoundaryValues) -> Steps:
    role, span, draw = v.random.choice(ROLES), full.span_around(v, v.choose_key()), v.random.random()
    if not v.model.auth:
        return
    if draw < 0.7:
        kind = v.random.choice(("READ", "WRITE", "READWRITE"))
        yield f'Auth.RoleGrantPermission [token=$root] name: "{role}" perm {{ permType: {kind} {span} }}'
        v.model.permissions.append(f'role: "{role}" {span}')
    elif draw < 0.85 and v.model.permissions:
        yield f"Auth.RoleRevokePermission [token=$root] {v.model.permissions.pop()}"
    else:
        yield f'Auth.RoleDelete [token=$root] role: "{role}"'
        yield f'Auth.RoleAdd [token=$root] name: "{role}"'
        yield f'Auth.UserGrantRole [token=$root] user: "user" role: "{role}"'


def request(v: BoundaryValues) -> Steps:
    moves = (full.put, full.delete, full.read_again, full.guarded_txn, full.attach, full.revoke)
    user = "user" if v.chance(0.85) else "root"
    for line in v.random.choice(moves)(v) if v.model.auth else ():
        yield line.replace(" ", f" [token=${user}] ", 1)


def read_leases(v: BoundaryValues) -> Steps:
    for lease in LEASE_IDS if v.model.auth else ():
        yield f"Lease.LeaseTimeToLive [token=$user] ID: {lease}{v.flag('keys', 0.8)}"


MOVES: list[Move] = [enable, *[read_leases, change_permission, *[request] * 6] * 25]
