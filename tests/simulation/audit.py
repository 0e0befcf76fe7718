"""Compares a member's memory and database with the reference model, without waiting for a client to see an error."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, NamedTuple

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.auth.permissions import Permissions
from pyetcd.state.mvcc.backend import Bucket
from tests.model import KV
from tests.simulation.quorums import Roster
from tests.simulation.rejections import Users
from tests.state.apply.translate import kv

if TYPE_CHECKING:
    from tests.simulation.node import Node

PROBED_KEYS = (b"a", b"b", b"c", b"k00", b"k05", b"k10", b"k15", b"w")
REPLICATED_BUCKETS = tuple(bucket for bucket in Bucket if bucket not in (Bucket.KEY, Bucket.META))


class Expected(NamedTuple):
    """The state of the reference model after one entry."""

    revision: int
    compacted: int
    users: Users
    keys: dict[bytes, KV]
    leases: frozenset[int]
    alarms: frozenset[tuple[int, int]]
    roster: Roster
    tokens: frozenset[str]  # the prefixes of the valid auth tokens


def replicated_rows(node: Node) -> dict[Bucket, dict[bytes, bytes]]:
    """Return the database rows that must be identical on all members that have applied the same entries."""
    return {bucket: node.backend.rows(bucket) for bucket in REPLICATED_BUCKETS}


def differences(node: Node, expected: Expected) -> Iterator[str]:
    """Describe each difference from the model. Raises AssertionError if an internal invariant does not hold."""
    for name, actual, wanted in _comparisons(node, expected):
        if actual != wanted:
            yield f"the {name} {actual}, expected {wanted}"
    with node.backend.without_read_errors():
        node.store.check()
    node.member.lessor.check()
    node.member.hub.check()


def _comparisons(node: Node, expected: Expected) -> Iterator[tuple[str, object, object]]:
    member, store = node.member, node.store
    yield "revision", store.revision, expected.revision
    yield "compact revision", max(store.compact_revision, 0), max(expected.compacted, 0)
    live = rpc.RangeResponse.FromString(b"".join(store.with_value(entry) for _, entry, _ in store.live.items())).kvs
    yield "keys", {each.key: kv(each) for each in live}, expected.keys
    yield "leases", set(member.lessor.granted_ttls()), expected.leases
    yield "leased keys", member.lessor._lease_of, {key: each.lease for key, each in expected.keys.items() if each.lease}
    yield "alarms", {(id, kind) for kind, ids in member.alarms.active.items() for id in ids}, expected.alarms
    members = member.membership.conf_state()
    yield "members", (set(members.voters), set(members.learners), member.membership.removed), expected.roster
    for name in ("enabled", "revision", "users", "roles"):
        yield f"auth store field '{name}'", getattr(member.auth, name), getattr(expected.users.auth, name)
    for user, cached in member.auth._permissions.items():
        fresh = expected.users.auth.permissions(user)
        yield f"cached permissions of user {user}", _access(cached), _access(fresh)
    prefixes = {token.decode().partition(".")[0] for token in member.auth.tokens._tokens}
    yield "revoked auth tokens", prefixes - expected.tokens, set()


def _access(permissions: Permissions) -> list[tuple[bytes, bool, bool]]:
    return [(key, permissions.read.covers(key, b""), permissions.write.covers(key, b"")) for key in PROBED_KEYS]
