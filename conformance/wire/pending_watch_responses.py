"""Read all pending responses of a watch stream.

The module sends a progress request and reads until the response arrives, because the server sends that response after
all earlier events. This approach also works on a busy machine, where a fixed timeout would be too short.
"""

from __future__ import annotations

import time
from collections.abc import Callable

from pyetcd.pb import rpc_pb2

from ..case_format.case import Outcome
from .client import Call, to_outcome

POLL_SECONDS = 0.12
"""Longer than the 0.1 s interval at which etcd serves unsynced watchers."""
SILENT_POLLS = 2
PROGRESS = rpc_pb2.WatchRequest(progress_request=rpc_pb2.WatchProgressRequest()).SerializeToString()


def settle(call: Call, roundtrip: Callable[[], object]) -> Outcome:
    """Return the messages that are pending on the watch stream ``call``.

    The function sends a progress request, and collects the messages that arrive before the progress response. If there
    is no response, the function calls ``roundtrip`` and repeats the request. If the stream ends, or stays silent for
    SILENT_POLLS requests in a row, the function returns the messages that it has collected.

    ``roundtrip`` must send an unrelated RPC, to confirm that the server is responsive.
    """
    bodies: list[bytes] = []
    silent = 0
    # The server ignores progress requests while a watcher is catching up on past events, so repeat the request.
    while silent < SILENT_POLLS and not call.ended:
        call.send(PROGRESS)
        call.pending_progress += 1
        silent += 1
        while (body := call.next(POLL_SECONDS)) is not None:
            if is_progress(body):
                call.pending_progress -= 1
                return to_outcome(bodies, None)
            bodies.append(body)
            silent = 0
        roundtrip()
    return to_outcome(bodies, call.status if call.ended else None)


def read_events(call: Call, revision: int, watchers: int, timeout: float, omitted: range = range(0)) -> Outcome:
    """Read until each watcher has an event at ``revision`` or is canceled, and return one response for each watcher.

    The responses have no header, because its revision depends on timing. Events at the revisions in ``omitted`` are
    dropped.
    """
    merged: dict[int, rpc_pb2.WatchResponse] = {}
    finished: set[int] = set()
    deadline = time.monotonic() + timeout
    while len(finished) < watchers and (left := deadline - time.monotonic()) > 0:
        if (body := call.next(left)) is None:
            break
        response = rpc_pb2.WatchResponse.FromString(body)
        response.ClearField("header")
        while response.events and response.events[0].kv.mod_revision in omitted:
            del response.events[0]
        if response.events or response.canceled:
            merged.setdefault(response.watch_id, rpc_pb2.WatchResponse()).MergeFrom(response)
            if response.canceled or any(event.kv.mod_revision >= revision for event in response.events):
                finished.add(response.watch_id)
    # A server for Kubernetes may choose any watch IDs, so the events decide the order.
    order = sorted(merged, key=lambda each: ([event.kv.mod_revision for event in merged[each].events], each))
    return to_outcome([merged[each].SerializeToString() for each in order], call.status if call.ended else None)


def join_events(call: Call, first: bytes, count: int, timeout: float) -> list[bytes]:
    """Add the watcher's next responses to ``first`` until it has ``count`` events. Any other response follows it."""
    joined = rpc_pb2.WatchResponse.FromString(first)
    while 0 < len(joined.events) < count and (body := call.next(timeout)) is not None:
        more = rpc_pb2.WatchResponse.FromString(body)
        if not more.events or more.watch_id != joined.watch_id:
            return [first, body]
        joined.MergeFrom(more)
        first = joined.SerializeToString()
    return [first]


def next_response(call: Call, timeout: float, return_skipped: bool = True) -> bytes | None:
    """Return the next serialized message of the watch stream ``call``, or None if none arrives in ``timeout`` seconds.

    The test runner sends its own progress requests to drain the stream (see ``settle``), and their responses can arrive
    late. Those responses are not part of the test case. This function therefore skips up to ``call.pending_progress``
    progress responses, one for each request that is still unanswered.

    If ``return_skipped`` is true and only skipped responses arrive, the function returns the last of them instead of
    None.
    """
    late = None
    while (body := call.next(timeout)) is not None and call.pending_progress and is_progress(body):
        call.pending_progress -= 1
        late = body
    # All progress responses look alike, so the skipped response may be the one that the test case is waiting for.
    return late if body is None and return_skipped else body


def is_progress(body: bytes) -> bool:
    """Return whether a message is a progress response, which has only a header and watch ID -1."""
    response = rpc_pb2.WatchResponse.FromString(body)
    return response.watch_id == -1 and not (response.created or response.canceled or response.events)
