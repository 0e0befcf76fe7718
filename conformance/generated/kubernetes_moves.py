"""The moves of the Kubernetes profile, which send only the requests in docs/protocol/kubernetes.md.

A move yields the lines of a few related steps. Each step runs before the move continues, so ``v.model`` is current.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

from pyetcd.grpc_client.key_ranges import prefix_range_end

from .boundary_values import LARGE_SIZES, BoundaryValues, quote

Steps = Iterator[str]
Move = Callable[[BoundaryValues], Steps]
MANY_WATCHERS = 130
MANY_OBJECTS = 1100  # This exceeds two pages of a list, and etcd's batch of 1,000 revisions for a watch.


def _txn(key: bytes, revision: int, change: str) -> str:
    read = f" failure {{ request_range {{ key: {quote(key)} }} }}" if revision else ""
    return f"KV.Txn compare {{ target: MOD key: {quote(key)} mod_revision: {revision} }} success {{ {change} }}{read}"


def _put(v: BoundaryValues, key: bytes, value: str = "") -> str:
    lease = f" lease: {v.model.leases[-1]}" if v.chance(0.25) and v.model.leases else ""
    return f"request_put {{ key: {quote(key)} value: {value or v.nonempty_value()}{lease} }}"


def _delete(key: bytes) -> str:
    return f"request_delete_range {{ key: {quote(key)} }}"


def _save(v: BoundaryValues, key: bytes, value: str = "") -> str:
    return _txn(key, v.model.pair(key).mod_revision, _put(v, key, value))


def _remove(v: BoundaryValues, key: bytes) -> Steps:
    if key in v.model.pairs:
        yield _txn(key, v.model.pair(key).mod_revision, _delete(key))


def _prefix(v: BoundaryValues, key: bytes) -> bytes:
    """Return the prefix of the key's namespace or resource."""
    return key.rsplit(b"/", v.random.choice((1, 2)))[0] + b"/"


def _span(prefix: bytes, start: bytes = b"") -> str:
    return f"key: {quote(start or prefix)} range_end: {quote(prefix_range_end(prefix))}"


def _create_watcher(span: str, start: int) -> str:
    return f"create_request {{ {span} start_revision: {start} prev_kv: true progress_notify: true }}"


def _open_watch(span: str, start: int) -> Steps:
    yield f"open w Watch.Watch [hasleader=true] {_create_watcher(span, start)}"
    yield "w expect"


def _read_events(v: BoundaryValues, key: bytes, watchers: int = 1) -> Steps:
    """Write a watched key, so that the last event is known, and read up to that event."""
    yield _save(v, key)
    yield f"w events {v.model.revision} {watchers}"


def write(v: BoundaryValues) -> Steps:
    key = v.choose_key()
    yield from _remove(v, key) if v.chance(0.3) else [_save(v, key)]


def conflict(v: BoundaryValues) -> Steps:
    key = v.choose_key()
    revisions = sorted(v.model.mod_revisions.get(key, ()))[-v.random.choice((2, 2, 3, 1000)) :]
    if v.chance(0.3) or not revisions:
        yield _txn(key, 0, _put(v, key))
    else:
        yield _txn(key, revisions[0], _delete(key) if v.chance(0.4) else _put(v, key))


def create_or_update(v: BoundaryValues) -> Steps:
    """Update an object that the API server believes to be missing, which reads the object if it exists."""
    key = v.choose_key()
    yield from write(v)
    yield f"{_txn(key, 0, _put(v, key))} failure {{ request_range {{ key: {quote(key)} }} }}"


def follow_compactor(v: BoundaryValues) -> Steps:
    """Read and watch the key through which an API server learns of the compactions of the others."""
    key = 'key: "compact_rev_key"'
    for version in range(2):
        yield _save(v, v.choose_key())
        start = v.model.revision + 1
        put = f'request_put {{ {key} value: "{v.model.revision}" }}'
        condition = f"compare {{ target: VERSION {key} version: {version} }}"
        yield f"KV.Txn {condition} success {{ {put} }} failure {{ request_range {{ {key} }} }}"
        yield f"KV.Range {key}"
        yield f"open w Watch.Watch create_request {{ {key} start_revision: {start} }}"
        yield "w expect"
        yield f"w events {start}"
        yield "w cancel"


def recreate(v: BoundaryValues) -> Steps:
    key = v.choose_key()
    yield _save(v, key)
    old = v.model.revision
    yield from _remove(v, key)
    if v.chance(0.2):
        yield from compact(v)
    for _ in range(2):
        yield _txn(key, old, _delete(key) if v.chance(0.4) else _put(v, key))
        yield _txn(key, 0, _put(v, key))
    yield f"KV.Range {_span(_prefix(v, key))} revision: {old + v.random.randrange(3)}"


def read(v: BoundaryValues) -> Steps:
    key = v.choose_key()
    prefix, revision = _prefix(v, key), v.number("revision", [v.revision()], 0.5)
    start = v.random.choice((prefix, prefix, key, key + b"\0"))
    count = sum(start <= each < prefix_range_end(prefix) for each in v.model.pairs)
    limit = v.number("limit", [1, 2, max(1, count - 1), max(1, count), count + 1, 500], 0.7)
    requests = {
        f"KV.Range key: {quote(key)}{v.number('limit', [1], 0.5)}{revision}": 4,
        f"KV.Range {_span(prefix, start)}{limit}{revision}": 6,
        f"KV.Range {_span(prefix)} count_only: true": 1,
        f"KV.Range {_span(prefix)} keys_only: true": 1,
        f"KV.RangeStream {_span(prefix)}{revision}": 1,
    }
    (request,) = v.random.choices(list(requests), list(requests.values()))
    yield request
    if v.chance(0.25):  # A cache must notice the write.
        yield from write(v)
        yield request


def paged_list(v: BoundaryValues) -> Steps:
    prefix, revision = _prefix(v, v.choose_key()), v.model.revision
    keys = sorted(key for key in v.model.pairs if key.startswith(prefix))
    limit = max(v.random.choice((1, 2, 3)), len(keys) // 4)
    yield f"KV.Range {_span(prefix)} limit: {limit}"
    for last in keys[limit - 1 : -1 : limit]:
        yield from write(v)
        yield f"KV.Range {_span(prefix, last + bytes(1))} limit: {limit} revision: {revision}"


def compact(v: BoundaryValues) -> Steps:
    if (revision := v.retained_revision()) > max(1, v.model.compacted):
        yield f"KV.Compact revision: {revision}"
        v.model.compacted = revision


def read_at_compaction(v: BoundaryValues) -> Steps:
    yield from write(v)
    key = v.latest_key
    yield from compact(v)
    span, edge = _span(_prefix(v, key)), max(2, v.model.compacted)
    for revision in (edge, edge - 1):
        yield f"KV.Range {span} revision: {revision}"
    yield from _open_watch(span, edge - v.chance(0.25))
    yield from _read_events(v, key)
    yield "w cancel"


def watch(v: BoundaryValues) -> Steps:
    key, now = v.choose_key(), v.model.revision
    span = _span(_prefix(v, key)) if v.chance(0.7) else f"key: {quote(key)}"
    start = v.random.choice((now + 1, now + 1, now + 3, v.retained_revision(), v.retained_revision()))
    yield from _open_watch(span, start)
    for _ in range(v.random.randrange(5)):
        yield from write(v)
    while v.model.revision + 1 < start:
        yield _save(v, key)
    yield from _read_events(v, key)
    if v.chance(0.3):  # A watcher that is up to date survives a compaction, and shares its stream.
        yield from compact(v)
        yield f"w send {_create_watcher(f'key: {quote(key)}', v.retained_revision())}"
        yield "w expect"
        yield from write(v)
        yield from _read_events(v, key, watchers=2)
    yield "w cancel"


def idle_progress(v: BoundaryValues) -> Steps:
    """Request progress for a watcher without any event, as a consistent list of an unused resource does."""
    yield from _open_watch(_span(b"/registry/secrets/"), v.model.revision + 1)
    for _ in range(2):
        yield _save(v, v.choose_key())
        yield "sleep 0.5"  # A server that polls its database may ignore the request until it has caught up.
        yield "w send progress_request {}"
        yield "w expect"
        yield from compact(v)
    yield "w cancel"


def grant(v: BoundaryValues) -> Steps:
    name = f"L{len(v.model.leases)}"
    yield f"Lease.LeaseGrant TTL: {3660 + len(v.model.leases)}\n  capture {name} = ID"
    v.model.leases.append(f"${name}")


def expiry(v: BoundaryValues) -> Steps:
    """Let a lease expire after all but one of its objects have left it in different ways."""
    updated, recreated, moved, expiring = v.keys
    span = _span(b"/registry/pods/")

    def save(key: bytes, lease: str) -> str:
        return _txn(
            key, v.model.pair(key).mod_revision, f'request_put {{ key: {quote(key)} value: "v" lease: {lease} }}'
        )

    yield "Lease.LeaseGrant TTL: 3660\n  capture long = ID"
    yield save(expiring, "$long")
    yield from _open_watch(span, v.model.revision + 1)
    yield "Lease.LeaseGrant TTL: 5\n  capture short = ID"
    for key, lease in ((updated, "0"), (recreated, "0"), (moved, "$long")):
        yield save(key, "$short")
        if key == recreated:
            yield from _remove(v, key)
        yield save(key, lease)
    yield save(expiring, "$short")
    yield f"w events {v.model.revision + 1}"
    yield f"KV.Range {span}"


def large_value(size: int) -> Move:
    def move(v: BoundaryValues) -> Steps:
        key = v.choose_key()
        yield _save(v, key, f'"x"*{size - 1} "\\377"')
        yield f"KV.Range key: {quote(key)}"

    return move


def large_responses(v: BoundaryValues) -> Steps:
    """Get a list and a watch history that exceed gRPC's default limit of 4 MiB."""
    span, start = _span(b"/registry/pods/"), v.model.revision + 1
    for key in v.keys[:3]:
        yield _save(v, key, f'"y"*{LARGE_SIZES[-1]}')
    yield f"KV.Range {span} limit: 500"
    yield from _open_watch(span, start)
    yield from _read_events(v, v.keys[0])
    yield "w cancel"


def many_objects(v: BoundaryValues) -> Steps:
    template = b"/registry/pods/n/p{i}"
    yield f"fill 1..{MANY_OBJECTS} {_txn(template, 0, _put(v, template, quote(b'v')))}"


def read_everything(v: BoundaryValues) -> Steps:
    span, oldest = _span(b"/registry/pods/"), max(1, v.model.compacted)
    for options in ("", " limit: 500", " limit: 1001", " count_only: true", f" revision: {max(1, oldest - 1)}"):
        yield f"KV.Range {span}{options}"
    yield from _open_watch(span, oldest)
    yield from _read_events(v, v.keys[0])
    yield "w cancel"


def long_history(v: BoundaryValues) -> Steps:
    """Let a running watcher receive many revisions, and then compact more revisions than fit into one batch."""
    span = _span(b"/registry/pods/")
    yield from _open_watch(span, v.model.revision + 1)
    yield from many_objects(v)
    yield from _read_events(v, v.keys[0])
    yield f"KV.Compact revision: {v.model.revision - 1}"
    v.model.compacted = v.model.revision - 1
    yield from _read_events(v, v.keys[1])
    yield "w cancel"
    yield f"KV.Range {span} revision: {v.model.compacted}"


def shared_stream(v: BoundaryValues) -> Steps:
    """Run many watchers on one stream, and cancel one of them, which must not affect the others."""
    key, span = v.choose_key(), _span(b"/registry/pods/")
    yield from _open_watch(span, v.model.revision + 1)
    for _ in range(MANY_WATCHERS - 1):
        yield f"w send {_create_watcher(span, v.model.revision + 1)}"
        yield "w expect"
    yield f"w send {_create_watcher(span, v.model.revision + 1)}"
    yield "w expect\n  capture watcher = watch_id"
    yield from _read_events(v, key, MANY_WATCHERS + 1)
    yield "w send cancel_request { watch_id: $watcher }"
    yield f"w events {v.model.revision + 1}"
    yield from _read_events(v, key, MANY_WATCHERS)
    yield "w cancel"


def expiry_after_restart(v: BoundaryValues) -> Steps:
    """Let a lease expire whose object was written before a compaction and a restart."""
    key, other, span = v.keys[0], v.keys[1], _span(b"/registry/pods/")
    yield "Lease.LeaseGrant TTL: 8\n  capture short = ID"
    yield _txn(key, v.model.pair(key).mod_revision, f'request_put {{ key: {quote(key)} value: "v" lease: $short }}')
    yield _save(v, other)
    yield from _remove(v, other)
    yield f"KV.Compact revision: {v.model.revision}"
    yield "restart"
    yield from _open_watch(span, v.model.revision + 1)
    yield f"w events {v.model.revision + 1}"
    yield f"KV.Range {span}"


def restart_after_delete(v: BoundaryValues) -> Steps:
    """Restart at a compacted deletion, after which no key has the current revision."""
    key = v.choose_key()
    yield _save(v, key)
    yield from _remove(v, key)
    yield f"KV.Compact revision: {v.model.revision}"
    v.model.compacted = v.model.revision
    yield "restart"


def restart(v: BoundaryValues) -> Steps:
    yield "restart"


WEIGHTS: dict[Move, float] = {
    write: 34, read: 40, conflict: 7, recreate: 3, paged_list: 4, watch: 6, read_at_compaction: 4, grant: 1,
}  # fmt: skip
