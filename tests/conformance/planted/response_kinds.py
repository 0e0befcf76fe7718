"""Name the kinds of response that an API server gets, so that a relay can change one kind at a time."""

RPCS = ("KV.Range", "KV.RangeStream", "KV.Txn", "KV.Compact", "Watch.Watch", "Lease.LeaseGrant", "Maintenance.Status")
TESTED_KEYS = (b"/registry/pod", b"/registry/events", b"stress", b"compact_rev_key")


def kind_of(rpc, response, state):
    """Return the kind of a response, or None if it does not belong to a test. ``state`` is that of a ``Bug``."""
    request = state["request"]
    if rpc == "Watch.Watch":
        return _watch(state["first_request"].create_request, response)
    if rpc == "KV.Txn":
        return _transaction(request, response)
    if rpc == "KV.Range":
        return _range(request, response) if request.key.startswith(TESTED_KEYS) else None
    return {"KV.RangeStream": "stream", "KV.Compact": "compact", "Lease.LeaseGrant": "grant"}.get(rpc, "status")


def _range(request, response):
    if not request.range_end:
        return "get" if response.kvs else "get-missing"
    kinds = {
        "count": request.count_only,
        "keys": request.keys_only,
        "old-list": request.revision,
        "page": request.limit,
    }
    return next((kind for kind, applies in kinds.items() if applies), "list")


def _transaction(request, response):
    (condition,), (change,) = request.compare, request.success
    kind = "delete" if change.HasField("request_delete_range") else "update" if condition.mod_revision else "create"
    kind = "compactor" if condition.key == b"compact_rev_key" else kind
    if not response.succeeded:
        is_gone = any(not each.response_range.kvs for each in response.responses)
        kind = ("upsert" if kind == "create" and request.failure else kind) + ("-gone" if is_gone else "-conflict")
    return kind + "-1.38" * bool(condition.mod_revision and not request.failure)


def _watch(options, response):
    if response.canceled:
        return "watch-compacted" if response.compact_revision else "watch-canceled"
    if not response.events:
        return "watch-created" if response.created else "progress"
    event = response.events[0]
    change = "delete" if event.type == event.DELETE else "create" if event.kv.version == 1 else "update"
    return f"event-{change}{'' if options.prev_kv else '-1.38'}"
