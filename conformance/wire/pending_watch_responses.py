"""Read all pending responses of a watch stream.

The module sends a progress request and reads until the response arrives, because the server sends that response after
all earlier events. This approach also works on a busy machine, where a fixed timeout would be too short.
"""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.pb import rpc_pb2

from ..case_format.case import Outcome
from .client import Call, to_outcome

POLL_SECONDS = 0.12
"""Longer than the 0.1 s interval at which etcd serves unsynced watchers."""
SILENT_POLLS = 2
PROGRESS = rpc_pb2.WatchRequest(progress_request=rpc_pb2.WatchProgressRequest()).SerializeToString()


def settle(call: Call, roundtrip: Callable[[], object]) -> Outcome:
    """Collect the pending messages of a watch stream.

    The function sends a progress request, and returns the messages that arrive before the progress response. However,
    the server ignores progress requests while a watcher is catching up on past events. The function therefore repeats
    the request, and gives up when the stream has stayed silent after two requests in a row.

    Args:
        call: The watch stream.
        roundtrip: A callback that sends an unrelated RPC, to confirm that the server is responsive. It is called after
            each unanswered progress request.
    """
    bodies: list[bytes] = []
    silent = 0
    while silent < SILENT_POLLS and not call.ended:
        call.send(PROGRESS)
        call.unanswered += 1
        silent += 1
        while (body := call.next(POLL_SECONDS)) is not None:
            if is_progress(body):
                call.unanswered -= 1
                return to_outcome(bodies, None)
            bodies.append(body)
            silent = 0
        roundtrip()
    return to_outcome(bodies, call.status if call.ended else None)


def next_response(call: Call, timeout: float, or_late: bool = True) -> bytes | None:
    """Return the next message of a watch stream, skipping leftover progress responses.

    The test runner sends progress requests of its own, which are not part of the test case. If the runner stops waiting
    for a response, that response can still arrive later as a leftover. ``call.unanswered`` is the maximum number of
    leftovers to skip.

    Args:
        call: The watch stream.
        timeout: The number of seconds to wait for each message.
        or_late: Whether to return the last skipped response if no other message arrives. All progress responses look
            alike, so the skipped response may be the response that the test case is waiting for.

    Returns:
        The serialized message, or None if there is no message to return.
    """
    late = None
    while (body := call.next(timeout)) is not None and call.unanswered and is_progress(body):
        call.unanswered -= 1
        late = body
    return late if body is None and or_late else body


def is_progress(body: bytes) -> bool:
    """Return whether a message is a progress response, which has only a header and watch ID -1."""
    response = rpc_pb2.WatchResponse.FromString(body)
    return response.watch_id == -1 and not (response.created or response.canceled or response.events)
