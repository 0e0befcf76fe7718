"""Watch the source cluster to receive every change in order, from any endpoint that responds."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, Protocol

import grpc

from pyetcd.pb import rpc_pb2 as rpc

from .client import ClusterClient, error_message
from .errors import ClusterUnavailable, RevisionGap, TimelineChanged, WrongCluster
from .errors import WatchCompacted as WatchCompacted
from .recent_errors import ErrorTracker
from .supervised_thread import SupervisedThread
from .transactions import TransactionAssembler, check_readable, raise_if_ended
from .watch_reader import BATCH_SECONDS, WatchReader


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
        self._call: WatchReader | None = None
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
        check = partial(check_readable, self.source, endpoint)
        assembler = TransactionAssembler(self.buffer.last, True, check, self._check_same_history)
        self._call = WatchReader(self.source, assembler.start_revision, pause=BATCH_SECONDS)
        if self._work.stopped.is_set():  # ``stop`` ran before there was a watch to cancel
            return
        for bodies in self._call.batches():
            timestamp = self.clock()
            for body in bodies:
                if self._work.stopped.is_set():
                    return
                self._handle_response(assembler, endpoint, timestamp, body)

    def _handle_response(self, assembler: TransactionAssembler, endpoint: str, timestamp: int, body: bytes) -> None:
        response = rpc.WatchResponse.FromString(body)
        if assembler.accept_whole(response):
            self.buffer.add(timestamp, assembler.last_revision, body)
        elif not response.events:
            self._handle_notification(endpoint, response)
        else:
            try:
                events = [event for each in assembler.feed(response) for event in each.events]
            except RevisionGap as gap:
                raise WatchCompacted(gap.revision) from None
            if events:
                self.buffer.add(
                    timestamp, assembler.last_revision, rpc.WatchResponse(events=events).SerializeToString()
                )

    def _check_same_history(self, repeated: list[Any]) -> None:
        if not self.buffer.ends_with(repeated):
            raise TimelineChanged

    def _handle_notification(self, endpoint: str, response: rpc.WatchResponse) -> None:
        if response.header.cluster_id != self.cluster_id:
            raise WrongCluster(
                f"{endpoint} now belongs to cluster {response.header.cluster_id:x} instead of cluster "
                f"{self.cluster_id:x}. Check the URLs of the members"
            )
        raise_if_ended(self.source, endpoint, response)
        self._work.mark_recovered()


def _with_endpoint(problem: Exception, endpoint: str) -> ClusterUnavailable:
    text = error_message(problem) if isinstance(problem, grpc.RpcError) else str(problem)
    return ClusterUnavailable(text if endpoint in text else f"{endpoint}: {text}")
