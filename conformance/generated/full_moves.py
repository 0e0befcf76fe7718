"""The moves of the full profile, which give boundary values to the request generators of ``duel``."""

from __future__ import annotations

import re
from collections.abc import Callable

from pyetcd.grpc_client.key_ranges import prefix_range_end

from ..differential.random_requests import COMPARES, TARGETS, delete_request, put_request, range_request, txn_request
from .boundary_values import LARGE_SIZES, LEASE_IDS, BoundaryValues, quote
from .kubernetes_moves import Move, Steps, compact

EVERYTHING = 'key: "\\000" range_end: "\\000"'
CRASHES_ETCD = re.compile(r"sort_order: 3|target: (5|-1)|request_delete_range.*ignore_")
"""Matches invalid enum values, and a put that keeps part of a key which its transaction may have deleted."""


def _request(v: BoundaryValues, generate: Callable[[BoundaryValues], str]) -> str:
    while CRASHES_ETCD.search(text := generate(v)):
        pass
    return text


def span_around(v: BoundaryValues, key: bytes) -> str:
    first, last = (choose(key, v.random.choice(v.keys)) for choose in (min, max))
    end = last if last > key else key + b"\0"
    start, end = v.random.choice(
        ((key, b""), (key, prefix_range_end(key)), (first, b"\0"), (first, end), (b"\0", b"\0"))
    )
    return f"key: {quote(start)}" + (f" range_end: {quote(end)}" if end else "")


def put(v: BoundaryValues) -> Steps:
    if v.chance(0.15):
        kept = v.random.choice(("ignore_value: true", f"ignore_value: true lease: {v.lease()}", "ignore_lease: true"))
        yield f"KV.Put key: {v.key()} {kept}{v.flag('prev_kv')}"
        yield f"KV.Range key: {quote(v.latest_key)}"
    else:
        yield f"KV.Put {put_request(v)}"


def delete(v: BoundaryValues) -> Steps:
    yield f"KV.DeleteRange {delete_request(v)}"


def txn(v: BoundaryValues) -> Steps:
    yield f"KV.Txn {_request(v, txn_request)}"


def read(v: BoundaryValues) -> Steps:
    yield f"KV.Range {_request(v, range_request)}"


def combined_options(v: BoundaryValues) -> Steps:
    text = span_around(v, v.choose_key()) + v.number("limit", [1, 2, 3, len(v.model.pairs), 2**63 - 1], 0.6)
    text += v.number("revision", [v.retained_revision()], 0.5) + v.flag("keys_only", 0.2) + v.flag("count_only", 0.2)
    text += v.number("sort_order", [1, 2], 0.4) + v.number("sort_target", [1, 2, 3, 4], 0.3)
    name = f"{v.random.choice(('min', 'max'))}_{v.random.choice(('mod', 'create'))}_revision"
    text += v.number(name, [v.revision()], 0.4)
    yield f"KV.Range {text}" if v.chance(0.7) else f"KV.Txn success {{ request_range {{ {text} }} }}"


def _change(v: BoundaryValues, key: bytes) -> tuple[str, str]:
    """Return a write of ``key`` as a request, and as an operation of a transaction."""
    text = f"key: {quote(key)}{v.flag('prev_kv')}"
    if v.chance(0.3):
        return f"KV.DeleteRange {text}", f"request_delete_range {{ {text} }}"
    text += f" value: {v.value()}"
    return f"KV.Put {text}", f"request_put {{ {text} }}"


def read_again(v: BoundaryValues) -> Steps:
    """Repeat a read after a write in its range, which a cache must notice."""
    key = v.choose_key()
    request = f"KV.Range {span_around(v, key)}{v.flag('serializable', 0.7)}{v.flag('count_only', 0.1)}"
    direct, operation = _change(v, key)
    yield request
    yield direct if v.chance(0.6) else f"KV.Txn success {{ {operation} }}"
    yield request


def guarded_txn(v: BoundaryValues) -> Steps:
    """Compare a field with its current value or a neighbor, and read before and after several writes."""
    key, at = v.choose_key(), v.random.randrange(len(TARGETS))
    actual, offset = getattr(v.model.pair(key), COMPARES[at]), v.random.choice((-1, 0, 0, 1))
    if isinstance(actual, bytes):
        operand = quote((actual, actual + b"\0", actual[:-1])[offset])
    else:
        operand = str(min(actual + offset, 2**63 - 1))
    span = span_around(v, key) if v.chance(0.25) else f"key: {quote(key)}"
    text = f"compare {{ {span} target: {TARGETS[at]} result: {v.random.randrange(4)} {COMPARES[at]}: {operand} }}"
    for branch in ("success", "failure"):
        keys = v.random.sample(v.keys, v.random.randint(1, 3))
        operations = [_change(v, each)[1] for each in keys]
        reading = f"request_range {{ {span_around(v, keys[0])}{v.number('limit', [1, 2], 0.3)} }}"
        operations.insert(v.random.randint(0, len(keys)), reading)
        text += "".join(f" {branch} {{ {each} }}" for each in operations)
    yield f"KV.Txn {text}" if v.chance(0.8) else f"KV.Txn success {{ request_txn {{ {text} }} }}"


def attach(v: BoundaryValues) -> Steps:
    lease = v.lease()
    # LeaseLeases sorts by expiry, so the TTLs are far apart.
    yield f"Lease.LeaseGrant ID: {lease} TTL: {100_000 * (LEASE_IDS.index(int(lease)) + 1)}"
    for _ in range(v.random.randrange(4)):
        request = f"key: {v.key()} value: {v.value()} lease: {lease}"
        yield f"KV.Put {request}" if v.chance(0.7) else f"KV.Txn success {{ request_put {{ {request} }} }}"


def revoke(v: BoundaryValues) -> Steps:
    yield f"Lease.LeaseRevoke ID: {v.lease()}"
    yield f"KV.Range {EVERYTHING} serializable: true"


def read_leases(v: BoundaryValues) -> Steps:
    yield "Lease.LeaseLeases"
    yield f"Lease.LeaseKeepAlive ID: {v.lease()}"
    for lease in LEASE_IDS:
        yield f"Lease.LeaseTimeToLive ID: {lease} keys: true"


def watch(v: BoundaryValues) -> Steps:
    key, excluded = v.choose_key(), v.random.choice(("", "", "", "NOPUT", "NODELETE"))
    start = max(2, v.revision()) * v.chance(0.6)  # On a reused server, revision 1 has an event of the cleanup.
    text = span_around(v, key) + v.flag("prev_kv", 0.6) + f" start_revision: {start}"
    watch_id = v.random.choice((0, 0, 7, 2**40))
    text += f" watch_id: {watch_id}" + (excluded and f" filters: {excluded}")
    yield f"open w Watch.Watch create_request {{ {text} }}"
    yield "w expect"
    for move in v.random.choices((put, delete, guarded_txn, attach, revoke), k=v.random.randrange(5)):
        yield from move(v)
    yield f"KV.Put key: {quote(key)}"
    if excluded == "NOPUT":
        yield f"KV.DeleteRange key: {quote(key)}"
    yield f"w events {v.model.revision}"
    if not 0 < start < v.model.compacted:
        for request in ("progress_request {}", f"cancel_request {{ watch_id: {watch_id} }}"):
            yield f"w send {request}"
            yield "w expect"
    yield "w cancel"


def compact_and_read(v: BoundaryValues) -> Steps:
    yield from compact(v)
    yield f"KV.Compact revision: {v.random.choice((v.model.compacted, 0)) or v.model.revision + 1} physical: true"
    yield f"KV.Range {EVERYTHING} revision: {v.model.compacted}"


def large_put(v: BoundaryValues) -> Steps:
    yield f'KV.Put key: {v.key()} value: "x"*{LARGE_SIZES[-1]}'
    yield f"KV.DeleteRange key: {quote(v.latest_key)} prev_kv: true"


def large_revisions(v: BoundaryValues) -> Steps:
    """Fill transactions to the limit of 128 operations, and delete more than 1,000 keys in one revision."""
    start = v.model.revision + 1
    yield "Lease.LeaseGrant ID: 9 TTL: 900000"
    puts = " ".join(f'success {{ request_put {{ key: "m{{i}}/{each}" lease: 9 }} }}' for each in range(128))
    for removal in ('KV.DeleteRange key: "m" range_end: "n" prev_kv: true', "Lease.LeaseRevoke ID: 9"):
        yield f"fill 1..8 KV.Txn {puts}"
        yield 'KV.Range key: "m" range_end: "n" sort_order: DESCEND limit: 2'
        yield removal
    yield f'open w Watch.Watch create_request {{ key: "m" range_end: "n" start_revision: {start} }}'
    yield "w expect"
    yield f"w events {v.model.revision}"
    yield "w cancel"


WEIGHTS: dict[Move, float] = {
    put: 20, delete: 5, txn: 10, guarded_txn: 12, read: 14, combined_options: 16, read_again: 7, attach: 5, revoke: 2,
    read_leases: 2, watch: 5, compact_and_read: 2,
}  # fmt: skip
