"""The moves that use one connection for a long time, or for many streams, as real clients do."""

from __future__ import annotations

from .boundary_values import BoundaryValues, quote
from .kubernetes_moves import Steps, _create_watcher, _open_watch, _read_events, _save, _span

IDLE_SECONDS = 43  # With its default policy, a gRPC server closes the connection at the fourth ping, after 40 seconds.
MANY_STREAMS = 260  # HTTP/2 libraries have default limits of 100 to 250 streams.
PODS = _span(b"/registry/pods/")


def idle_connection(v: BoundaryValues) -> Steps:
    """Keep a watch open while the client sends only keepalive pings."""
    key = v.choose_key()
    yield f"KV.Range [keepalive] key: {quote(key)}"
    yield from _open_watch(PODS, v.model.revision + 1)
    yield from _read_events(v, key)
    yield f"sleep {IDLE_SECONDS}"
    yield from _read_events(v, key)


def many_streams(v: BoundaryValues) -> Steps:
    """Open a stream for each resource, as an API server does, and end them while the first stream stays in use."""
    key, names = v.choose_key(), [f"s{number}" for number in range(MANY_STREAMS)]
    yield from _open_watch(PODS, v.model.revision + 1)
    for name in names:
        yield f"open {name} Watch.Watch [hasleader=true] {_create_watcher(PODS, v.model.revision + 1)}"
        yield f"{name} expect"
    yield from _read_events(v, key)
    for name in names:
        yield f"{name} events {v.model.revision}"
        yield f"{name} cancel"
    yield from _read_events(v, key)
    yield "w cancel"


def replace_watchers(v: BoundaryValues) -> Steps:
    """Reuse a stream after its only watcher was canceled, and the connection after a failed request."""
    key = v.choose_key()
    yield "open w Watch.Watch [hasleader=true]"
    for _ in range(5):
        yield f"w send {_create_watcher(PODS, v.model.revision + 1)}"
        yield "w expect\n  capture watcher = watch_id"
        yield f"KV.Range {PODS} revision: {v.model.revision + 1000}"
        yield from _read_events(v, key)
        yield "w send cancel_request { watch_id: $watcher }"
        yield f"w events {v.model.revision + 1}"
        yield _save(v, key)
    yield "w cancel"


def renew_leases(v: BoundaryValues) -> Steps:
    """Renew changing leases on one stream, which must outlast each of them."""
    yield "open k Lease.LeaseKeepAlive"
    for lease in range(1, 11):
        yield f"Lease.LeaseGrant ID: {lease} TTL: {3600 + lease}"
        yield from (f"k send ID: {each}" for each in range(1, lease + 1))
        yield f"k expect {lease}"
        if lease % 2:
            yield f"Lease.LeaseRevoke ID: {lease}"
    yield "k cancel"
