"""The less common requests of the API server's storage layer, which Kubernetes' own storage tests cause."""

from __future__ import annotations

from .boundary_values import BoundaryValues, quote
from .kubernetes_moves import Steps, _prefix, _read_events, _remove, _save, _span, write


def streamed_pages(v: BoundaryValues) -> Steps:
    """Read the first and a later page of a list with RangeStream, at the current and at an earlier revision."""
    key = v.choose_key()
    yield _save(v, key)
    prefix, pinned = _prefix(v, key), f" revision: {v.model.revision}"
    yield from write(v)
    for start in (prefix, key + b"\0"):
        for limit in ("", f" limit: {v.random.choice((1, 2, 500))}"):
            for revision in ("", pinned):
                yield f"KV.RangeStream {_span(prefix, start)}{limit}{revision}"


def uncached_watch(v: BoundaryValues) -> Steps:
    """Watch without progress notifications, as for a resource without a watch cache, and cancel the watcher."""
    key = v.choose_key()
    for span in (_span(_prefix(v, key)), f"key: {quote(key)}"):
        start = v.model.revision + 1
        yield _save(v, key)
        yield f"open w Watch.Watch [hasleader=true] create_request {{ {span} start_revision: {start} prev_kv: true }}"
        yield "w expect\n  capture watcher = watch_id"
        yield _save(v, key)
        yield from _remove(v, key)
        yield from _read_events(v, key)
        yield "w send cancel_request { watch_id: $watcher }"
        yield f"w events {v.model.revision + 1}"
        yield "w cancel"


def prefix_as_key(v: BoundaryValues) -> Steps:
    """Use a key that ends with a slash, which must not be taken for a list."""
    key = v.choose_key()
    yield _save(v, key)
    prefix = _prefix(v, key)
    reads = [
        f"KV.Range key: {quote(prefix)}{each}" for each in ("", " limit: 1", f" limit: 1 revision: {v.model.revision}")
    ]
    yield from reads
    yield _save(v, prefix)
    yield from reads
    yield from _remove(v, prefix)
    yield f"KV.Range {_span(prefix)}"


MOVES = (streamed_pages, uncached_watch, prefix_as_key)
