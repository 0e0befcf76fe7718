"""Watch the source cluster to receive every change in order, from any endpoint that responds."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Protocol

import grpc

from pyetcd.grpc_client.batched_stream import BatchedStream
from pyetcd.pb import rpc_pb2 as rpc

from .client import RANGE, WATCH, ClusterClient, error_message, is_compacted
from .errors import ClusterError, ClusterUnavailable, TimelineChanged, WrongCluster
from .recent_errors import ErrorTracker
from .supervised_thread import SupervisedThread

EVERYTHING = b"\0"


class WatchCompacted(Exception):
    """The error raised when a cluster compacts revisions before the watch has received them.

    ``compact_revision`` is the oldest revision that the cluster still has.
    """

    def __init__(self, compact_revision: int) -> None:
        super().__init__(f"the source cluster has compacted its history up to revision {compact_revision}")
        self.compact_revision = compact_revision


class ChangeSink(Protocol):
    """The interface of the buffer to which a ChangeStream adds changes. ``last`` is the newest added revision."""

    last: int

    def add(self, timestamp: int, last: int, body: bytes) -> None:
        """Append ``body``, an encoded WatchResponse, to the buffer. ``last`` is the newest revision in ``body``.

        ``timestamp`` is the time at which the response was received.
        """

    def ends_with(self, events: Iterable[Any]) -> bool:
        """Return whether ``events`` match the buffered events of the newest revision.

        A reopened watch delivers that revision again, so a mismatch means that the cluster's history has changed.
        """

    def close(self) -> None:
        """Close the buffer. A blocked call to ``add`` returns, and later calls discard their changes."""


class RestoreGuard(Protocol):
    """The interface for detecting that a cluster was restored from an older backup.

    ChangeStream calls ``check()`` before it opens each watch.

    Attributes:
        is_confirmed: A flag that ChangeStream sets when ``check()`` passes, and clears when the watch ends.
    """

    is_confirmed: threading.Event

    def check(self) -> None:
        """Raise TimelineChanged if the cluster was restored from a backup."""


class ChangeStream:
    """Watches all keys of the source cluster on a background thread, and adds every change to a buffer.

    If the watch fails, the thread opens a new watch. The thread runs until ``stop`` is called, or until the thread
    cannot continue without losing changes.

    Args:
        source: The client for the source cluster.
        cluster_id: The cluster ID that the watch responses must have.
        buffer: The buffer that receives the changes.
        clock: A function that returns the current time.
        errors: The tracker to which the thread reports its errors.
        guard: An object that checks, before each new watch, that the source was not restored from a backup.

    Attributes:
        fatal_error: The exception that ended the thread, or None. WatchCompacted means that the source has compacted
            revisions that were not read yet. TimelineChanged means that the source was restored from a backup.
    """

    def __init__(
        self,
        source: ClusterClient,
        cluster_id: int,
        buffer: ChangeSink,
        clock: Callable[[], int],
        errors: ErrorTracker,
        guard: RestoreGuard,
    ) -> None:
        self.source = source
        self.cluster_id = cluster_id
        self.buffer = buffer
        self.clock = clock
        self.guard = guard
        self.fatal_error: WatchCompacted | TimelineChanged | None = None
        self._call: BatchedStream | None = None
        self._is_known_complete = True
        self._partial_events: list[Any] = []
        self._work = SupervisedThread("watching the source cluster", self._run_watch, errors)
        self._work.start()

    def stop(self) -> None:
        """Cancel the watch, and wait for its thread to exit."""
        self._work.stop()
        self.buffer.close()
        if self._call is not None:
            self._call.cancel()
        self._work.has_ended(1)  # A request to an unreachable source is abandoned.

    def _run_watch(self) -> None:
        endpoint = self.source.endpoint
        try:
            self.guard.check()
            self.guard.is_confirmed.set()
            endpoint = self.source.endpoint  # The check may have switched to an endpoint that responds.
            self._watch(endpoint)
        except (WatchCompacted, TimelineChanged) as ending:
            self.fatal_error = ending
            self._work.stop()
        except (grpc.RpcError, ClusterUnavailable) as problem:
            if not self._work.stopped.is_set():
                self.source.next_endpoint(endpoint)
                raise _with_endpoint(problem, endpoint) from None
        finally:
            self.guard.is_confirmed.clear()
            if self._call is not None:
                self._call.cancel()

    def _watch(self, endpoint: str) -> None:
        """Open one watch at ``endpoint``, starting at the last received revision, and process its responses."""
        # Do not start at the next revision. If the source has compacted exactly at that revision, the watch could
        # silently miss some of its events. A watch that starts one revision earlier reports the compaction.
        self._is_known_complete, self._partial_events = True, []
        create = rpc.WatchCreateRequest(
            key=EVERYTHING, range_end=EVERYTHING, start_revision=max(self.buffer.last, 1), fragment=True
        )
        self._call = self.source.batched_stream(WATCH, rpc.WatchRequest(create_request=create))
        if self._work.stopped.is_set():  # ``stop`` ran before there was a watch to cancel
            return
        for bodies in self._call:
            timestamp = self.clock()
            for body in bodies:
                if self._work.stopped.is_set():
                    return
                self._handle_response(endpoint, timestamp, body)

    def _handle_response(self, endpoint: str, timestamp: int, body: bytes) -> None:
        response = rpc.WatchResponse.FromString(body)
        events: Sequence[Any] = response.events
        if not events:
            self._handle_notification(endpoint, response)
            return
        if response.fragment or self._partial_events:
            events = self._complete_revisions(events, response.fragment)
        elif events[0].kv.mod_revision == events[-1].kv.mod_revision == self.buffer.last + 1:
            self.buffer.add(timestamp, self.buffer.last + 1, body)
            events = []
        if events:
            if not self._is_known_complete:
                self._check_not_compacted(endpoint)
            self._buffer_revisions(timestamp, events)
        self._is_known_complete = response.fragment  # the member may read the next response from its history

    def _complete_revisions(self, events: Sequence[Any], is_fragment: bool) -> Sequence[Any]:
        """Return the watch events of all revisions that have arrived completely.

        ``is_fragment`` is true if the server has split a watch response and more parts will follow. In that case, the
        last revision in ``events`` may be incomplete. This method keeps that revision's events and returns them in a
        later call.
        """
        events = [*self._partial_events, *events]
        end = events[-1].kv.mod_revision if is_fragment else events[-1].kv.mod_revision + 1
        self._partial_events = [event for event in events if event.kv.mod_revision >= end]
        return [event for event in events if event.kv.mod_revision < end]

    def _check_not_compacted(self, endpoint: str) -> None:
        """Raise ClusterUnavailable if the watch's last received revision has been compacted at ``endpoint``.

        The check is needed because a compaction can make a lagging watch lose events without any error.
        """
        # Events can be lost if the member compacts exactly at the next revision that the watch needs.
        # After ClusterUnavailable, the stream opens a new watch at ``self.buffer.last``, and that watch fails as
        # compacted.
        request = rpc.RangeRequest(key=b"\0", revision=self.buffer.last, count_only=True, serializable=True)
        try:
            self.source.call(RANGE, request, rpc.RangeResponse.FromString, endpoint=endpoint)
        except grpc.RpcError as error:
            if is_compacted(error):
                raise ClusterUnavailable("the revision history was compacted before the watch caught up") from None
            raise

    def _buffer_revisions(self, timestamp: int, events: Sequence[Any]) -> None:
        """Append watch events to ``self.buffer``, except for the events of revisions that were already added.

        Raises:
            TimelineChanged: If a revision that was already added arrives again with different events.
            WatchCompacted: If a revision is missing, which means that a compaction has removed it.
        """
        known, last, fresh = [], self.buffer.last, []
        for event in events:
            revision = event.kv.mod_revision
            if revision <= self.buffer.last:
                known.append(event)
                continue
            if revision > last + 1:
                raise WatchCompacted(revision)
            last = revision
            fresh.append(event)
        if known and not self.buffer.ends_with(known):
            raise TimelineChanged
        if fresh:
            self.buffer.add(timestamp, last, rpc.WatchResponse(events=fresh).SerializeToString())

    def _handle_notification(self, endpoint: str, response: rpc.WatchResponse) -> None:
        if response.header.cluster_id != self.cluster_id:
            raise WrongCluster(
                f"{endpoint} now belongs to cluster {response.header.cluster_id:x} instead of cluster "
                f"{self.cluster_id:x}. Check the URLs of the members"
            )
        if response.compact_revision:
            raise WatchCompacted(response.compact_revision)
        if response.canceled:
            raise ClusterError(f"{endpoint} canceled the watch: {response.cancel_reason or 'no reason was reported'}")
        self._work.mark_recovered()


def _with_endpoint(problem: Exception, endpoint: str) -> ClusterUnavailable:
    text = error_message(problem) if isinstance(problem, grpc.RpcError) else str(problem)
    return ClusterUnavailable(text if endpoint in text else f"{endpoint}: {text}")
