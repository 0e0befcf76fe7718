"""Tracks in-flight proposals and reads, which can be lost on their way to the leader."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from pyetcd.consensus.raft.wal_records import Entry

LOST_AFTER_TICKS: Final = 1000
"""Ticks after which an in-flight request is discarded. Its caller has timed out long before."""
READ_RETRY_TICKS: Final = 5
"""Ticks after which a ReadIndex request is retried, as in etcd."""

MAX_IN_FLIGHT_BYTES: Final = 320 << 20
"""The bytes of in-flight proposals above which the oldest are discarded.

A member lets fewer bytes wait (member/queue_limits.py), so the callers of those proposals have timed out.
"""
MAX_FORWARDED_BYTES: Final = 64 << 20
"""The maximum bytes of forwarded proposals that may wait for a leader."""


class InFlightProposals:
    """Tracks the requests that this member has proposed, keyed by the data of their log entries.

    The data is a unique key, because it contains a request ID. The log index cannot be the key, because the index is
    not known yet when a request is proposed.
    """

    __slots__ = ("_latest", "_now", "_requests", "_term", "possibly_lost")

    def __init__(self) -> None:
        self._now = self._term = 0
        self._latest = b""
        self.possibly_lost: set[bytes] = set()  # forwarded to the leader of _term, whose process has exited
        self._requests: dict[bytes, tuple[int, object]] = {}

    def add(self, batch: Iterable[tuple[bytes, object]]) -> None:
        now = self._now
        for data, request in batch:
            self._requests[data] = (now, request)
            self._latest = data

    @property
    def awaits_latest(self) -> bool:
        """True if this member's latest proposal has not appeared in the log yet."""
        return self._latest in self._requests

    def attach(self, rows: list[tuple[int, int, int, bytes]]) -> list[Entry]:
        """Convert ``(term, index, type, data)`` tuples from the Raft log to Entry objects.

        If this member proposed an entry, ``Entry.request`` is set to the request that is waiting for the entry, and
        this object stops tracking that request. For all other entries, ``Entry.request`` is None.
        """
        requests, entries = self._requests, []
        for term, index, kind, data in rows:
            found = requests.pop(data, None) if requests else None
            entries.append(Entry(term, index, kind, data, None if found is None else found[1]))
        return entries

    def take(self, data: bytes) -> object:
        """Remove and return the request whose log entry has the payload ``data``. Return None if none is tracked."""
        return self._requests.pop(data, (0, None))[1] if self._requests else None

    def reclaim(self, data: bytes) -> object:
        """Stop tracking the entry whose payload is ``data``, and return the request that proposed the entry.

        Call this if the entry never reached the leader and will be proposed again.
        """
        self.possibly_lost.discard(data)
        return self.take(data)

    def mark_possibly_lost(self, term: int) -> None:
        """Mark all tracked requests as possibly lost, because the leader has exited. ``term`` is that leader's term."""
        self.possibly_lost, self._term = set(self._requests), term

    def pop_lost(self, term: int) -> list[object]:
        """Remove and return the proposals that were lost when the previous leader's process exited.

        ``term`` is the term of the latest committed entry. The result is empty until ``term`` is higher than the
        previous leader's term. Before then, the new leader could still commit the proposals.
        """
        # Once an entry of a later term is committed, no further entry of the exited leader's term can be committed.
        if term <= self._term:
            return []
        possibly_lost, self.possibly_lost = self.possibly_lost, set()
        return [request for data in possibly_lost if (request := self.take(data)) is not None]

    def tick(self) -> None:
        """Advance the clock by one Raft tick, and forget each proposal whose age has reached ``LOST_AFTER_TICKS``."""
        self._now += 1
        size = sum(map(len, self._requests))
        for data, (since, _) in list(self._requests.items()):
            if since > self._now - LOST_AFTER_TICKS and size <= MAX_IN_FLIGHT_BYTES:
                break
            size -= len(data)
            del self._requests[data]


class ReadBatch:
    """A group of reads that share one ReadIndex request.

    Each attempt to send the request has its own unique ID, which Raft calls a context. ``contexts`` lists the IDs of
    the first attempt and of each retry.
    """

    __slots__ = ("contexts", "reads", "since")

    def __init__(self, reads: list[object], since: int) -> None:
        self.reads = reads
        self.since = since
        self.contexts: list[bytes] = []


class ReadIndexBatcher:
    """Groups linearizable reads into ReadIndex requests.

    As in etcd, all reads that arrive while a ReadIndex request is in flight share the next ReadIndex request.

    Each ReadIndex request has a unique ID, which Raft calls the context. A retry also gets a new context.

    Args:
        run_id: A number that identifies this process and is part of every context. The number prevents collisions with
            the contexts of other members, and with this member's contexts from before a restart.
    """

    __slots__ = ("_batches", "_last_context", "_newest", "_now", "_number", "_run_id", "_term", "unsent")

    def __init__(self, run_id: int) -> None:
        self._run_id = run_id.to_bytes(8, "big")
        self._number = 0
        self._now = 0
        self.unsent: list[object] = []  # the reads whose ReadIndex request has not been sent
        self._batches: dict[bytes, ReadBatch] = {}  # the unanswered batches, by each of their contexts
        self._newest = self._last_context = b""  # the first context of the newest batch, and the last context sent
        self._term = 0  # the term in which the newest batch was sent

    def add(self, read: object) -> None:
        self.unsent.append(read)

    def start_request(self, term: int) -> bytes | None:
        """Group all unsent reads into one ReadIndex request, and return that request's ID.

        ``term`` is the current Raft term. If the previous request was sent in the same term and is still unanswered, do
        nothing and return None.
        """
        if self._term == term and self._newest in self._batches:
            return None
        self._term, self._newest = term, self._new_context(ReadBatch(self.unsent, self._now))
        self.unsent = []
        return self._newest

    def _new_context(self, batch: ReadBatch) -> bytes:
        self._number += 1
        self._last_context = context = self._run_id + self._number.to_bytes(8, "big")
        batch.contexts.append(context)
        self._batches[context] = batch
        return context

    def _retry_context(self, batch: ReadBatch) -> bytes:
        # If the leader runs etcd 3.5 or 3.6, reusing the context could cause a stale read:
        # 1. The leader confirms its leadership for the first request by sending heartbeats that carry the context.
        # 2. A follower's response is delayed, and another member becomes the leader.
        # 3. The old leader receives the retry, and mistakes the delayed response for a confirmation of the retry.
        return self._new_context(batch)

    @property
    def last_read_index_id(self) -> int:
        """A 64-bit number that identifies the latest ReadIndex request in log messages."""
        # The request's real ID (its context) has 128 bits, so the two halves are added.
        context = self._last_context
        return (int.from_bytes(context[:8]) + int.from_bytes(context[8:])) % (1 << 64)

    def pop_reads(self, context: bytes) -> list[object]:
        """Remove and return the reads that were waiting for the ReadIndex request with the ID ``context``.

        Call this method when the response arrives. If the request was retried, the same reads can get several
        responses. This method returns the reads for the first response, and an empty list for any later response.
        """
        batch = self._batches.get(context)
        if batch is None:
            return []
        self._forget(batch)
        return batch.reads

    def _forget(self, batch: ReadBatch) -> None:
        for context in batch.contexts:
            del self._batches[context]

    def tick(self) -> list[bytes]:
        """Advance the clock by one Raft tick.

        Return a new request ID for each ReadIndex request that is due for a retry.
        """
        self._now += 1
        retries: list[bytes] = []
        for batch in dict.fromkeys(self._batches.values()):
            waited = self._now - batch.since
            if waited > LOST_AFTER_TICKS:
                self._forget(batch)
            elif waited % READ_RETRY_TICKS == 0:
                retries.append(self._retry_context(batch))
        return retries


class ForwardedProposals:
    """A queue that holds proposals from followers while there is no leader that can accept them.

    Without the queue, Raft would drop these proposals during a leader change. Clients would then wait until their
    requests time out, which takes much longer than an election.
    """

    __slots__ = ("_size", "messages")

    def __init__(self) -> None:
        self._size = 0
        self.messages: list[bytes] = []

    def add(self, message: bytes) -> None:
        """Queue a forwarded raftpb.Message, or drop the message if the queue would exceed MAX_FORWARDED_BYTES."""
        if self._size + len(message) <= MAX_FORWARDED_BYTES:
            self._size += len(message)
            self.messages.append(message)

    def take(self) -> list[bytes]:
        """Empty the queue, and return the queued raftpb.Message bytes so that the caller can retry them."""
        taken, self.messages, self._size = self.messages, [], 0
        return taken
