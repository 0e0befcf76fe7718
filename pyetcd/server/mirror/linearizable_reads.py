"""Linearizable reads on a mirror, which is a member that replicates another cluster (the source).

While the mirror forwards client writes to the source, the mirror's data can lag behind. Before a read, the mirror
therefore asks the source for its current revision, much as a follower asks its leader for the read index. The read then
waits until the mirror has reached that revision. One request to the source serves all reads that were waiting when the
request was sent.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Protocol

from pyetcd.api.rpc.errors import fail
from pyetcd.errors import Timeout
from pyetcd.server.mirror.waiting_requests import WaitingRequests
from pyetcd.server.twisted_event_loop import ServerLoop
from pyetcd.transport.http2.call_interface import Call
from pyetcd.transport.http2.grpc_method import Code

READ_TIMEOUT = 7.0  # seconds, the same as the read timeout of an etcd follower
OnRevision = Callable[[int, str], object]
"""A callback that is called on any thread with (revision, "") on success, or with (0, error message) on failure."""


class SourceCluster(Protocol):
    """The interface for querying the current revision of a migration's source cluster."""

    def request_revision(self, on_revision: OnRevision) -> None:
        """Ask the source cluster for a revision that includes every write acknowledged so far.

        ``on_revision`` is a callback that receives the revision, or an error message if the request fails.
        """


class MirrorReadBarrier:
    """Delays linearizable reads until this member has caught up with the source cluster of a migration.

    All methods must be called on the event loop.

    Args:
        request_revision: A function that asks the source cluster for its current revision.
        loop: This member's event loop.
        when_replicated: A function that takes a revision and a callback. It must run the callback once this member has
            reached that revision.
    """

    def __init__(
        self,
        request_revision: Callable[[OnRevision], None],
        loop: ServerLoop,
        when_replicated: Callable[[int, Callable[[], object]], None],
    ) -> None:
        self._ask_source = request_revision
        self._waiting = WaitingRequests()
        self._loop = loop
        self._when_replicated = when_replicated
        self._next: list[Call] = []
        self._requesting = False

    def read(self, call: Call, action: Callable[[], object], size: int) -> None:
        """Run ``action`` once this member has replicated every write acknowledged so far.

        If the source cluster cannot be reached or this member does not catch up in time, fail the request ``call``.
        """
        if not self._waiting.admit(call, size, action):
            return
        self._next.append(call)
        if not self._requesting:
            self._request_revision()

    def _request_revision(self) -> None:
        reads, self._next = self._next, []
        self._requesting = True
        self._ask_source(partial(self._loop.from_thread, self._on_revision, reads))

    def _on_revision(self, reads: list[Call], revision: int, problem: str) -> None:
        self._requesting = False
        if self._next:
            self._request_revision()
        if problem:
            for call in reads:
                self._waiting.discard(call)
                call.fail(Code.UNAVAILABLE, problem)
        else:
            cancel_timeout = self._loop.later(READ_TIMEOUT, partial(self._time_out, reads))
            self._when_replicated(revision, partial(self._run, reads, cancel_timeout))

    def _run(self, reads: list[Call], cancel_timeout: Callable[[], None]) -> None:
        cancel_timeout()
        for call in reads:
            try:
                self._waiting.run(call)
            except Exception as error:  # the remaining reads are still served
                self._loop.failed(error, call)

    def _time_out(self, reads: list[Call]) -> None:
        for call in reads:
            self._waiting.discard(call)
            fail(call, Timeout())
        reads.clear()
