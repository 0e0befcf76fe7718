"""Forward client writes from the new pyetcd member to the source cluster.

This module also fetches the source cluster's current revision, which linearizable reads need.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from itertools import groupby
from typing import Any, NamedTuple

import grpc
from pyetcd.grpc_client.single_connection import was_never_sent
from pyetcd.remote_cluster.auth import is_access_denied
from pyetcd.remote_cluster.client import WITHOUT_IDENTITY, ClusterClient, Metadata, is_retryable
from pyetcd.remote_cluster.recent_errors import describe_error

from ....preflight.forwarded_requests import ForwardingLog
from .batch_workers import BatchWorkers
from .renewal_stream import RenewalStream
from .verified_connection import VerifiedConnection

UNAVAILABLE = 14
CANCELED = "etcdserver: the forwarded request was canceled"
OnResponse = Callable[[bytes, int, str], object]
OnRevision = Callable[[int, str], object]
RENEWAL_STREAMS = 8  # etcd handles the renewals of one stream one at a time, and an expired lease delays the others.
RENEWAL_BATCH = 32
RENEWAL_ATTEMPTS = 2
MAX_QUEUED_RENEWALS = 100_000
CONFIRM_PAUSE_SECONDS = 0.1  # Each confirmation of the permissions may read the source's metrics.


class _Write(NamedTuple):
    path: str
    message: bytes
    on_response: OnResponse
    canceled: Future[None]


class _Renewal(NamedTuple):
    lease: int
    is_authorized: bool
    on_response: OnResponse


class WriteForwarder:
    """Forwards client requests from the new pyetcd member to the source cluster, with a fixed number of threads.

    Requests do not carry the migration's identity, so the source rejects them as soon as it enables authentication. A
    failed write is never retried, because only the client knows whether a retry is safe.

    Args:
        source: The client for the source cluster.
        is_fenced: A function that returns whether only the migration's own fence makes the source require a login.
        update_users: A function that returns once the member has the source's current users and roles.
    """

    def __init__(
        self,
        source: ClusterClient,
        is_fenced: Callable[[], bool] = lambda: False,
        update_users: Callable[[], object] = lambda: None,
    ) -> None:
        self.source = source
        self.log = ForwardingLog()
        self._is_fenced = is_fenced
        self._update_users = update_users
        self._connection: VerifiedConnection | None = None
        self._writes = BatchWorkers("forwarding writes", self._verify_and_forward)
        self._renewals = BatchWorkers("forwarding renewals", self._renew, RENEWAL_STREAMS, RENEWAL_BATCH)
        self._reads = BatchWorkers("reading the source's revision", self._query_revision)
        self._confirmations = BatchWorkers("confirming permissions", self._confirm)
        self._streams: list[RenewalStream | None] = [None] * RENEWAL_STREAMS
        self._free_slots = list(range(RENEWAL_STREAMS))

    def count_streams(self) -> int:
        """Return the number of lease renewal streams that are open at the source."""
        return sum(each is not None and each.is_open for each in self._streams)

    def send(self, path: str, message: bytes, on_response: OnResponse) -> Callable[[], None]:
        """Forward a request, and return a function that cancels it.

        The callback ``on_response`` runs on an arbitrary thread. It receives (response body, 0, "") on success, or
        (b"", gRPC status code, error message) on failure.
        """
        endpoint, connection = self.source.endpoint, self._connection
        is_ready = self.source.identity.is_verified(endpoint) and not self._is_fenced()
        write = _Write(path, message, on_response, Future())
        if is_ready and connection is not None and connection.reaches(endpoint):
            self._forward(endpoint, connection, write, WITHOUT_IDENTITY)
        else:
            self._writes.submit(write)
        return partial(_cancel, write.canceled)

    def _forward(self, endpoint: str, connection: VerifiedConnection, write: _Write, metadata: Metadata) -> None:
        future = connection.send(write.path, write.message, metadata)
        self.log.began(future, write.path, write.message)
        future.add_done_callback(partial(self._done, endpoint, connection, write))
        write.canceled.add_done_callback(lambda _: future.cancel())

    def _verify_and_forward(self, writes: list[_Write]) -> None:
        """Verify that the current endpoint still belongs to the source cluster, and then forward the requests there."""
        endpoint, waiting = self.source.endpoint, deque(writes)
        try:
            self.source.identity.check_still_same(endpoint)
            while waiting:
                self._forward_unless_canceled(endpoint, waiting[0])
                waiting.popleft()
        except Exception as error:  # clients are waiting, so report every kind of error
            status = self._handle_error(endpoint, error)
            for each in waiting:
                each.on_response(b"", *status)

    def _forward_unless_canceled(self, endpoint: str, write: _Write) -> None:
        if write.canceled.done():
            write.on_response(b"", UNAVAILABLE, CANCELED)
        else:
            metadata = self.source.metadata(endpoint) if self._is_fenced() else WITHOUT_IDENTITY
            if self._connection is None or not self._connection.reaches(endpoint):
                self._connection = VerifiedConnection(self.source, endpoint)
            self._forward(endpoint, self._connection, write, metadata)

    def request_revision(self, on_revision: OnRevision) -> None:
        """Query the current revision of the source cluster in the background.

        The callback ``on_revision`` receives the result on another thread. The callback's arguments are (revision, "")
        on success, or (0, error message) on failure.
        """
        self._reads.submit(on_revision)

    def confirm_permissions(self, on_revision: OnRevision) -> None:
        """Do the same as ``request_revision``, and also bring the member's users and roles up to date."""
        self._confirmations.submit(on_revision)

    def _confirm(self, callbacks: list[OnRevision]) -> None:
        self._query_revision(callbacks, self._update_users)
        time.sleep(CONFIRM_PAUSE_SECONDS)

    def _query_revision(self, callbacks: list[OnRevision], prepare: Callable[[], object] = lambda: None) -> None:
        result = 0, "etcdserver: no leader"
        if self.source.has_quorum:  # the revision of a surviving member would not make a read linearizable
            try:
                prepare()
                result = self.source.revision(), ""
            except Exception as error:  # a client is waiting, so report every kind of error
                result = 0, describe_error(error)
        for on_revision in callbacks:
            on_revision(*result)

    def _done(self, endpoint: str, connection: VerifiedConnection, write: _Write, future: Any) -> None:
        body = b""
        try:
            body = future.result()
        except grpc.RpcError as error:
            if error.code() is grpc.StatusCode.UNAVAILABLE:
                connection.retire()
            if was_never_sent(error):
                self._writes.submit(write)
            else:
                write.on_response(b"", *self._handle_error(endpoint, error))
        except grpc.FutureCancelledError:
            write.on_response(b"", UNAVAILABLE, CANCELED)
        else:
            write.on_response(body, 0, "")
        finally:
            self.log.ended(future, body)

    def renew(self, lease: int, is_authorized: bool, on_response: OnResponse) -> None:
        """Renew a lease. If the member has authorized the renewal, the request carries the migration's identity."""
        self.log.renewing(lease)
        if len(self._renewals) < MAX_QUEUED_RENEWALS:
            self._renewals.submit(_Renewal(lease, is_authorized, on_response))
        else:
            on_response(b"", UNAVAILABLE, "etcdserver: too many requests")

    def _renew(self, renewals: list[_Renewal]) -> None:
        slot = self._free_slots.pop()
        for is_authorized, group in groupby(renewals, lambda each: each.is_authorized):
            self._renew_group(slot, deque(group), is_authorized)
        self._free_slots.append(slot)

    def _renew_group(self, slot: int, waiting: deque[_Renewal], is_authorized: bool) -> None:
        # A renewal is safe to repeat. A stream can outlive its token or its member, or predate the fence.
        for _ in range(RENEWAL_ATTEMPTS):
            endpoint, logs_in = self.source.endpoint, is_authorized or self._is_fenced()
            try:
                for body in self._stream(slot, logs_in).renew([each.lease for each in waiting]):
                    self.log.renewing(waiting[0].lease)  # It may have been queued before an observation began.
                    waiting.popleft().on_response(body, 0, "")
                return
            except Exception as error:  # clients are waiting, so report every kind of error
                status = self._handle_error(endpoint, error)
                if logs_in and is_access_denied(error):
                    self.source.discard_tokens()
        for each in waiting:
            each.on_response(b"", *status)

    def _stream(self, slot: int, logs_in: bool) -> RenewalStream:
        stream = self._streams[slot]
        if stream is not None:
            if stream.is_open and (stream.endpoint, stream.logs_in) == (self.source.endpoint, logs_in):
                return stream
            stream.close()
        stream = self._streams[slot] = RenewalStream(self.source, logs_in=logs_in)
        return stream

    def _handle_error(self, endpoint: str, error: Exception) -> tuple[int, str]:
        """Fail over if another endpoint might work. Return the status code and the message for the client."""
        if not isinstance(error, grpc.RpcError):
            return UNAVAILABLE, describe_error(error)
        self.source.record_failure(endpoint, error)
        if is_retryable(error):
            self.source.next_endpoint(endpoint)
        code = UNAVAILABLE if error.code() is grpc.StatusCode.CANCELLED else error.code().value[0]
        return code, error.details() or error.code().name  # Clients recognize etcd's errors by their exact text.


def _cancel(future: Any) -> None:
    future.cancel()
