"""Generate random requests that use keys, leases and watchers."""

from __future__ import annotations

from ..case_format.schema import rpc_for
from ..case_format.text_format import parse
from .generator_state import Lines, RequestGenerator
from .random_requests import delete_request, put_request, range_request, txn_request, watch_create
from .random_values import LEASES


def kv(g: RequestGenerator) -> Lines:
    draw = g.random.random()
    if draw < 0.4:
        return [g.call("KV.Range", range_request(g.v))]
    if draw < 0.8:
        return [g.call("KV.Put", put_request(g.v))]
    if draw < 0.93:
        return [g.call("KV.DeleteRange", delete_request(g.v))]
    return [g.call("KV.RangeStream", range_request(g.v, sorting=g.v.chance(0.2)))]


def txn(g: RequestGenerator) -> Lines:
    return [g.call("KV.Txn", txn_request(g.v))]


def compact(g: RequestGenerator) -> Lines:
    """Generate steps that read all pending watch responses and then compact the store.

    If responses were still pending, the compaction could cancel a lagging watcher on only one of the two servers.
    """
    model = g.model
    target = max(1, model.revision - g.random.randrange(20)) if g.v.chance(0.7) else g.v.revision()
    if model.compacted < target <= model.revision:
        model.compacted = target
    before = g.settle() if model.watchers else []
    physical = g.v.flag("physical", 0.7)
    lines = [*before, g.call("KV.Compact", f"revision: {target}{physical}")]
    # An unfinished background compaction would make the hash depend on timing.
    return lines if physical else [*lines, g.call("KV.Compact", f"revision: {target} physical: true")]


def lease(g: RequestGenerator) -> Lines:
    draw = g.random.random()
    number = g.v.lease()
    if draw < 0.3:
        ttl = g.random.choice([100000, 200000, 300000, 9000000000, 9000000001])
        return [g.call("Lease.LeaseGrant", f"TTL: {ttl} ID: {g.random.choice(LEASES)}")]
    if draw < 0.31 and not g.model.auth:
        return _server_chosen_lease(g)
    if draw < 0.55:
        return [g.call("Lease.LeaseRevoke", f"ID: {number}")]
    if draw < 0.8:
        return [g.call("Lease.LeaseTimeToLive", f"ID: {number}{g.v.flag('keys', 0.6)}")]
    if draw < 0.9:
        return [g.call("Lease.LeaseLeases")]
    if not g.model.keep_alive:
        g.model.keep_alive = True
        return [f"open k {g.client() if g.model.members > 1 else ''}Lease.LeaseKeepAlive ID: {number}", "k expect"]
    return [f"k send ID: {number}", "k expect"]


def _server_chosen_lease(g: RequestGenerator) -> Lines:
    """Generate steps that grant a lease with a server-chosen ID and revoke it immediately.

    No key is attached to the lease. The two servers choose different IDs, so an attached key would make the hashes of
    their stores differ.
    """
    g.model.server_chosen_leases += 1
    name = f"L{g.model.server_chosen_leases}"
    use = g.random.choice(["LeaseTimeToLive", "LeaseRevoke"])
    return [
        "Lease.LeaseGrant TTL: 400000",
        f"  capture {name} = ID",
        f"Lease.{use} ID: ${name}",
        f"Lease.LeaseRevoke ID: ${name}",
    ]


def watch(g: RequestGenerator) -> Lines:
    """Generate steps that create or cancel a watcher.

    The steps read all pending watch responses before and after the create or cancel request, so that both servers stay
    in sync.
    """
    name = g.random.choice(sorted(g.model.watchers))
    ids = g.model.watchers[name]
    draw = g.random.random()
    if draw < 0.1:
        return _unsynced(g, name)
    if draw < 0.5 and len(ids) < 8:
        start = g.random.choice([0, 0, 0, max(g.model.compacted, g.model.revision - g.random.randrange(20))])
        chosen = g.random.choice([0, 0, 0, 1, 2, 3, 7])
        ids.add(chosen or len(ids))
        return _create(g, name, start, chosen)
    if draw < 0.85:
        number = g.random.choice(sorted(ids | {0, 1, 2, 3, 7, 55}))
        ids.discard(number)
        return [f"{name} settle", f"{name} send cancel_request {{ watch_id: {number} }}", f"{name} settle"]
    return [f"{name} settle"]


def _create(g: RequestGenerator, name: str, start: int, watch_id: int) -> Lines:
    text = watch_create(g.v, start) + (f" watch_id: {watch_id}" if watch_id else "")
    return [f"{name} settle", f"{name} send create_request {{ {text} }}", f"{name} expect", f"{name} settle"]


def _unsynced(g: RequestGenerator, name: str) -> Lines:
    """Generate steps that create a watcher on a future or compacted revision, and cancel it soon afterward."""
    start = g.random.choice([g.model.revision + 2, g.model.revision + 50, max(1, g.model.compacted - 1), -1])
    lines = _create(g, name, start, 500)
    for _ in range(g.random.randrange(3)):
        lines += g.random.choice([kv, txn])(g)
    # The settle step sends a progress request and waits for the response. The server ignores progress requests while
    # this watcher exists, so the watcher must be canceled first.
    return [*lines, f"{name} send cancel_request {{ watch_id: 500 }}", f"{name} settle"]


def lock(g: RequestGenerator) -> Lines:
    """Generate a Lock or Unlock request.

    The lock name is derived from the lease ID, so two leases never compete for a lock and no request has to wait.
    """
    number = g.random.choice(LEASES)
    if g.v.chance(0.6):
        return [g.call("Lock.Lock", f'name: "lock{number}" lease: {number}')]
    return [g.call("Lock.Unlock", f'key: "lock{number}/{number:x}"' if g.v.chance(0.9) else "")]


def election(g: RequestGenerator) -> Lines:
    number = g.random.choice(LEASES)
    name = f'name: "election{number}"'
    leader = f'leader {{ {name} key: "election{number}/{number:x}" rev: {g.v.revision()} lease: {number} }}'
    return [
        g.random.choice(
            [
                g.call("Election.Campaign", f"{name} lease: {number} value: {g.v.value()}"),
                g.call("Election.Leader", name),
                g.call("Election.Proclaim", f"{leader} value: {g.v.value()}"),
                g.call("Election.Resign", leader),
                g.call("Election.Resign"),
            ]
        )
    ]


def health(g: RequestGenerator) -> Lines:
    return [g.random.choice(["Health.Check", 'Health.Check service: "x"', "Health.List"])]


def raw(g: RequestGenerator) -> Lines:
    """Generate a step that sends a slightly corrupted message, or that calls a method that does not exist."""
    if g.v.chance(0.1):
        return [g.random.choice(["/etcdserverpb.KV/Nope", "/nope.X/Y", "/etcdserverpb.Lease/", "/x"])]
    method, text = g.random.choice(
        [("KV.Range", range_request), ("KV.Put", put_request), ("KV.DeleteRange", delete_request)]
    )
    body = bytearray(parse(text(g.v).replace("$L", ""), rpc_for(method).request).SerializeToString()[:200])
    for _ in range(g.random.randint(1, 3)):
        at = g.random.randrange(len(body) + 1)
        edit = g.random.randrange(3)
        if edit == 0:
            body.insert(at, g.random.randrange(256))
        elif at < len(body):
            body[at : at + 1] = b"" if edit == 1 else bytes([g.random.randrange(256)])
    return [g.call(method, "raw " + body.hex())]
