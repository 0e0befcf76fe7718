"""Watch all keys of the source cluster, and apply each transaction to the pyetcd member in order."""

from __future__ import annotations

import queue
import threading
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from itertools import chain
from typing import Any, Protocol

import grpc
from pyetcd.pb import kv_pb2 as kvpb
from pyetcd.pb import mirror_pb2 as mirror
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import WATCH, ClusterClient, error_message
from pyetcd.remote_cluster.errors import ClusterUnavailable, Diverged
from pyetcd.remote_cluster.transactions import Transaction, TransactionAssembler, check_readable, raise_if_ended
from pyetcd.remote_cluster.watch_reader import WatchReader

from ..mirror_interface import MirrorMember, TransactionSink
from .lag import LagTracker

PROGRESS_WATCH_ID = -1  # the watch ID in the response to a progress request
PROGRESS_SECONDS = 0.25  # interval between progress requests
POLL_TIMEOUT_SECONDS = 1.0  # timeout for reading the revision of a source that ignores progress requests
SILENCE_SECONDS = 5.0  # an endpoint that is silent for this long is abandoned
BATCH = 256  # maximum number of transactions per WAL write
MAX_PENDING = 512  # maximum number of transactions that are received but not applied
BATCH_BYTES = 8 << 20  # the size of the events at which a WAL write takes no further transaction
MAX_PENDING_BYTES = 16 << 20  # the size of the responses after which the reader waits for an empty queue


class LeaseCopier(Protocol):
    """Fetches the leases that ``member`` does not have yet."""

    member: MirrorMember

    def fetch_missing(self, ids: Iterable[int]) -> list[mirror.MirroredLease]: ...


class ReplicationSession:
    """Replicates transactions from the source cluster through one watch, until the watch is stopped or fails.

    The watch uses a single endpoint. The session applies the transactions to ``replica``. In a migration, the replica
    is the new pyetcd member. In ``pyetcd migrate export``, the replica is a queue for the target.

    If a key's lease does not exist on the replica, the session first copies that lease through the ``leases`` object.
    Pass ``leases=None`` if the replica creates missing leases itself.
    """

    def __init__(
        self,
        source: ClusterClient,
        replica: TransactionSink,
        leases: LeaseCopier | None,
        lag: LagTracker,
        gapless: bool,
    ) -> None:
        self.source = source
        self.replica = replica
        self.leases = leases
        self.lag = lag
        self.endpoint = source.endpoint
        self.transactions = TransactionAssembler(replica.revision, gapless, self._check_readable)
        self._inbox: queue.Queue[Any] = queue.Queue(MAX_PENDING)
        self._last_response_at = time.monotonic()
        self._call = WatchReader(source, self.transactions.start_revision, wants_progress=self._wants_progress)
        self._progress_at, self._progress_attempts = time.monotonic(), 0
        self._has_progress_response = False  # whether the source has responded to a progress request
        self._is_created = self._knows_revision = False
        self._stopped = threading.Event()

    def run(self, on_watch_healthy: Callable[[], object]) -> None:
        """Apply the source cluster's transactions to the new member until ``stop`` is called.

        ``on_watch_healthy`` is a callback that signals a working watch. It runs after each batch of transactions, and
        periodically while the source cluster is idle. The new member may still be behind when the callback runs.

        Raises:
            ClusterUnavailable: If the watch fails.
            SourceCompacted: If the new member needs revisions that the source cluster has already compacted.
            Diverged: If the new member's data differs from the source cluster's data.
        """
        try:
            self.source.identity.check_request(self.endpoint, WATCH)
        except grpc.RpcError as error:
            raise ClusterUnavailable(f"{self.endpoint}: {error_message(error)}") from None
        self._last_response_at = time.monotonic()  # verifying the source's identity may have taken a long time
        first = self.transactions.last_revision
        reader = threading.Thread(target=self._read, name="watch", daemon=True)
        reader.start()
        try:
            while not self._stopped.is_set():
                if self._apply_batch():
                    on_watch_healthy()
        except ClusterUnavailable:
            # If none of the waiting events have arrived, the source may need more time to build its response.
            is_stuck = self._is_created and first == self.transactions.last_revision < self.lag.source_revision
            self.lag.stuck_watches = self.lag.stuck_watches + 1 if is_stuck else 0
            raise
        finally:
            self._call.cancel()
            self._stopped.set()
            _drain(self._inbox)  # the reader may be blocked on a full queue

    def stop(self) -> None:
        self._stopped.set()

    # -- requests to the source -------------------------------------------------------------------------------------

    def _wants_progress(self) -> bool:
        now = time.monotonic()
        if not self._is_created or now < self._progress_at + PROGRESS_SECONDS or not self.lag.should_request_progress():
            return False
        self._progress_at = now
        self._progress_attempts += 1
        if self._progress_attempts > 1 and not self._has_progress_response:
            self._poll_revision()
        # A server may log an error for each request that it does not support, so unanswered requests become rarer.
        return self._has_progress_response or self._progress_attempts.bit_count() == 1

    def _poll_revision(self) -> None:
        """Request the source cluster's current revision without using the watch stream.

        This is the fallback for servers that ignore watch progress requests, such as etcd's gRPC proxy.
        """
        with suppress(grpc.RpcError, ClusterUnavailable):  # a source that stays silent ends the session
            revision = self.source.for_endpoint(self.endpoint, POLL_TIMEOUT_SECONDS).revision()
            self.lag.record_progress_response(revision)
            self._knows_revision = True
            if revision <= self.transactions.last_revision:  # otherwise the watch must show that it is alive
                self._last_response_at = time.monotonic()

    # -- responses from the source ----------------------------------------------------------------------------------

    def _read(self) -> None:
        failure: Any = ClusterUnavailable(f"{self.endpoint} closed the watch stream")
        pending = 0  # the bytes received since the queue was last seen empty
        try:
            for body in chain.from_iterable(self._call.batches()):
                self._last_response_at = time.monotonic()
                if self._stopped.is_set():
                    break
                pending = len(body) + (0 if self._inbox.empty() else pending)
                self._handle_response(rpc.WatchResponse.FromString(body))
                while pending > MAX_PENDING_BYTES and not self._inbox.empty() and not self._stopped.wait(0.01):
                    self._last_response_at = time.monotonic()  # The source is not to blame for this pause.
        except grpc.RpcError as error:
            failure = ClusterUnavailable(f"{self.endpoint}: {error_message(error)}")
        except Exception as error:  # the applying thread raises every error
            failure = error
        self._inbox.put(failure)

    def _check_readable(self, revision: int) -> None:
        if not self.source.is_kine:  # kine has one event per revision, so it cannot deliver a part of a revision.
            check_readable(self.source, self.endpoint, revision)

    def _check_identity(self) -> None:
        """Also check a new connection, because a load balancer can keep the older ones at another cluster."""
        self.source.identity.check_still_same(self.endpoint)
        client, channel = self.source.with_own_connection(self.endpoint)
        try:
            self.source.identity.check_connection(client)
        finally:
            channel.close()

    def _handle_response(self, response: rpc.WatchResponse) -> None:
        if response.created:
            self.source.has_quorum = self._is_created = True  # the watch requires a leader
            self._check_identity()
        raise_if_ended(self.source, self.endpoint, response)
        for event in response.events if self.source.is_kine else ():
            if event.type == kvpb.Event.DELETE:  # kine can report the lease of a deleted key
                event.kv.lease = 0
        for transaction in self.transactions.feed(response):
            if self._stopped.is_set():
                return
            self._inbox.put(transaction)
        if response.watch_id == PROGRESS_WATCH_ID:
            self.lag.record_progress_response(response.header.revision)
            self._has_progress_response = self._knows_revision = True
        else:
            self.lag.record_source_revision(response.header.revision)

    # -- applying to the mirror -------------------------------------------------------------------------------------

    def _apply_batch(self) -> bool:
        """Apply the next batch of transactions from the source cluster, and return True.

        If no transactions are waiting, check that the source cluster still responds. In that case, return whether the
        cluster has reported its current revision.
        """
        try:
            first = self._inbox.get(timeout=0.1)
        except queue.Empty:
            self.lag.record_applied(self.replica.revision)
            limit = SILENCE_SECONDS * (1 + self.lag.stuck_watches)
            if time.monotonic() - self._last_response_at > limit:
                raise ClusterUnavailable(f"{self.endpoint} has not responded for {limit:.0f} s") from None
            return self._knows_revision
        batch, failure = self._batch(first)
        if batch:
            self.lag.stuck_watches = 0
            if self.source.is_kine and any(self._is_client_write(event) for each in batch for event in each.events):
                self.lag.written_at = time.monotonic()
            different = self.replica.apply_changes(self._encode(batch))
            self.lag.record_applied(batch[-1].revision, len(batch))
            self.source.identity.record_event(batch[-1].events[-1])
            if different and self.transactions.gapless:  # other implementations assign versions differently
                keys = ", ".join(different[:5])
                raise Diverged(f"at revision {batch[-1].revision}, these keys (in hex) differ from the source: {keys}")
        if failure is not None and not self._stopped.is_set():  # stop() also ends the watch
            raise failure
        return True

    def _is_client_write(self, event: kvpb.Event) -> bool:
        """Return whether a client must have caused an event that is not applied yet.

        kine itself deletes the keys that have a TTL, and its delete events do not show the TTL.
        """
        if event.type == kvpb.Event.PUT or self.leases is None:
            return event.type == kvpb.Event.PUT
        current = rpc.RangeResponse.FromString(self.leases.member.range(rpc.RangeRequest(key=event.kv.key)))
        return any(not kv.lease for kv in current.kvs)

    def _batch(self, first: Any) -> tuple[list[Transaction], Exception | None]:
        batch: list[Transaction] = []
        item, size = first, 0
        while True:
            if isinstance(item, Exception):
                return batch, item
            batch.append(item)
            size += sum(event.ByteSize() for event in item.events)
            if len(batch) >= BATCH or size >= BATCH_BYTES:
                return batch, None
            try:
                item = self._inbox.get_nowait()
            except queue.Empty:
                return batch, None

    def _encode(self, batch: list[Transaction]) -> list[bytes]:
        requests = [mirror.MirrorRequest(revision=each.revision, events=each.events) for each in batch]
        if self.leases is not None:  # send all leases first, because granting a lease early is harmless
            ids = (event.kv.lease for each in batch for event in each.events)
            requests[0].leases.extend(self.leases.fetch_missing(ids))
        return [each.SerializeToString() for each in requests]


def _drain(inbox: queue.Queue[Any]) -> None:
    try:
        while True:
            inbox.get_nowait()
    except queue.Empty:
        return
