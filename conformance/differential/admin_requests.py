"""Generate random requests about users, alarms and members."""

from __future__ import annotations

from .generator_state import STREAMS, Lines, RequestGenerator, member_for_stream
from .kv_requests import kv, txn
from .random_values import ROLES, USERS

REJECTED_BY_SINGLE_NODE = ('Cluster.MemberAdd peerURLs: "http://localhost:2380"', "Cluster.MemberRemove ID: $member")
"""Requests that a single node rejects."""


def maintenance(g: RequestGenerator) -> Lines:
    choices = [
        "Maintenance.Status",
        f"Maintenance.HashKV revision: {g.v.revision()}",
        "Maintenance.HashKV",
        "Maintenance.HashKV" if g.model.salted else "Maintenance.Hash",
        "Maintenance.Alarm",
        f"Maintenance.MoveLeader targetID: {'$member' if g.model.members == 1 else f'$m{g.model.leader}'}",
        "Maintenance.MoveLeader targetID: 7",
        f'Maintenance.Downgrade version: "{g.random.choice(["3.6", "3.5", "x", "3.7", "3.6.1"])}"',
    ]
    method, _, request = g.random.choice(choices).partition(" ")
    if g.v.chance(0.1):
        return _alarm(g)
    if g.v.chance(0.01):
        return ["snapshot"] if not g.model.auth else []
    return [g.call(method, request)]


def _alarm(g: RequestGenerator) -> Lines:
    """Generate steps that activate an alarm, send a few key-value requests, and then deactivate the alarm."""
    name = g.random.choice(["NOSPACE", "CORRUPT"])
    member = g.random.choice(["$member", "77"])
    lines = [g.as_root("Maintenance.Alarm", f"action: ACTIVATE memberID: {member} alarm: {name}")]
    for _ in range(g.random.randrange(4)):
        lines += g.random.choice([kv, kv, txn])(g)
    return [*lines, g.as_root("Maintenance.Alarm", f"action: DEACTIVATE memberID: {member} alarm: {name}")]


def cluster(g: RequestGenerator) -> Lines:
    choices = [
        "Cluster.MemberList",
        "Cluster.MemberList linearizable: true",
        'Cluster.MemberAdd peerURLs: "junk"',
        'Cluster.MemberAdd peerURLs: "http://localhost:2380"',
        "Cluster.MemberRemove ID: 7",
        "Cluster.MemberRemove ID: $member",
        'Cluster.MemberUpdate ID: 7 peerURLs: "http://localhost:1"',
        'Cluster.MemberUpdate ID: $member peerURLs: "http://localhost:2380"',
        "Cluster.MemberPromote ID: $member",
        "Cluster.MemberPromote ID: 7",
    ]
    if g.model.members > 1:  # separate moves handle the members of a cluster
        choices = [
            choice.replace("//localhost:2380", "//m1:2380")
            for choice in choices
            if choice not in REJECTED_BY_SINGLE_NODE
        ]
    method, _, request = g.random.choice(choices).partition(" ")
    return [g.call(method, request)]


def auth(g: RequestGenerator) -> Lines:
    if g.model.auth and g.v.chance(0.1):
        g.model.auth = False
        tokens, g.model.tokens = g.model.tokens, []
        return [f"Auth.AuthDisable [token=${tokens[0]}]"]
    if not g.model.auth and g.v.chance(0.03):
        g.model.auth = True
        return _enable(g)
    user, role = g.random.choice(USERS), g.random.choice(ROLES)
    perm = f"permType: {g.random.choice(['READ', 'WRITE', 'READWRITE'])} key: {g.v.key()}"
    if g.v.chance(0.6):
        perm += f" range_end: {g.v.range_end()}"
    choices = [
        "Auth.AuthStatus",
        f'Auth.UserAdd name: "{user}" options {{ no_password: true }}',
        f'Auth.UserDelete name: "{user}"',
        f'Auth.UserGet name: "{user}"',
        "Auth.UserList",
        f'Auth.UserGrantRole user: "{user}" role: "{role}"',
        f'Auth.UserRevokeRole name: "{user}" role: "{role}"',
        f'Auth.RoleAdd name: "{role}"',
        f'Auth.RoleDelete role: "{role}"',
        f'Auth.RoleGet role: "{role}"',
        "Auth.RoleList",
        f'Auth.RoleGrantPermission name: "{role}" perm {{ {perm} }}',
        f'Auth.RoleGrantPermission name: "{role}" perm {{ {perm} }}',
        f'Auth.RoleRevokePermission role: "{role}" key: {g.v.key()}',
        'Auth.Authenticate name: "nobody" password: "x"',
        "Auth.UserAdd",
        "Auth.RoleAdd",
    ]
    method, _, request = g.random.choice(choices).partition(" ")
    return [g.call(method, request)]


def _enable(g: RequestGenerator) -> Lines:
    """Generate steps that create root and one ordinary user, enable authentication, and log in as both users.

    The steps capture the two auth tokens in the variables ``$ROOT`` and ``$USER``.
    """
    g.model.tokens = ["ROOT", "USER"]
    g.model.salted = True
    return [
        'Auth.UserAdd name: "root" password: "r"',
        'Auth.UserGrantRole user: "root" role: "root"',
        'Auth.UserAdd name: "u0" password: "p"',
        'Auth.RoleAdd name: "r1"',
        'Auth.RoleGrantPermission name: "r1" perm { permType: READWRITE key: "a" range_end: "c" }',
        'Auth.UserGrantRole user: "u0" role: "r1"',
        "Auth.AuthEnable",
        'Auth.Authenticate name: "root" password: "r"',
        "  capture ROOT = token",
        'Auth.Authenticate name: "u0" password: "p"',
        "  capture USER = token",
    ]


def members(g: RequestGenerator) -> Lines:
    """Generate a step that kills a member, restarts a member, or transfers leadership.

    While authentication is enabled, the function generates nothing, because a restarted member could lose auth tokens.
    """
    model = g.model
    if model.auth:
        return []
    if model.down:
        restarted, model.down = model.down, 0
        streams = [name for name in STREAMS if g.uses_streams and name not in model.watchers]
        return [f"start {restarted}", *(line for name in streams for line in g.open(name))]
    number = g.random.choice(model.running())
    if g.v.chance(0.5):
        model.leader = number
        return [f"lead {number}"]
    return _kill(g, number)


def _kill(g: RequestGenerator, number: int) -> Lines:
    """Generate steps that read all pending watch responses and then kill the member with the given number."""
    model, lines = g.model, g.settle()
    model.down, model.keep_alive = number, False
    model.leader = model.running()[0] if model.leader == number else model.leader
    for name in [name for name in model.watchers if member_for_stream(name) == number]:
        del model.watchers[name]
    return [*lines, f"kill {number}"]
