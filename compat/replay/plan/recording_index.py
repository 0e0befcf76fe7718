"""Index the revisions, compactions, leases and auth changes of a recording in a temporary database."""

from __future__ import annotations

import math
import sqlite3
from collections.abc import Iterable, Sequence
from typing import Any

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.kv_pb2 import Event
from pyetcd.remote_cluster.auth import BUSY_POLL_SECONDS
from pyetcd.traffic_recording.records import ChangeRecord, End, FinalHash, Poll, Revision, StreamMessage, UnaryCall

from ...traffic_analysis.decoded_call import DecodedCall, decode
from ...traffic_analysis.stream_assembly import Assembled, WatchRecord
from .. import infer_cluster_state
from .ordering import order_compactions
from .steps import Compaction, LeasesEnded, ReplayPosition, Step, read_position

LAG_SECONDS = 1.0
"""The time within which every member applies a change and the recorder's watch reports it, unless there is a fault."""
UNKNOWN_TTL = 60
SCHEMA = """
CREATE TABLE revisions (revision INTEGER PRIMARY KEY, events BLOB);
CREATE TABLE writers (revision INTEGER PRIMARY KEY, began REAL);
CREATE TABLE reported (time REAL, revision INTEGER);
CREATE TABLE seen (time REAL PRIMARY KEY, revision INTEGER) WITHOUT ROWID;
CREATE TABLE compactions (target INTEGER PRIMARY KEY, revision INTEGER, time REAL);
CREATE TABLE compaction_places (target INTEGER PRIMARY KEY, revision INTEGER, time REAL);
CREATE TABLE leases (id INTEGER PRIMARY KEY, ttl INTEGER);
CREATE TABLE puts (key BLOB, revision INTEGER, lease INTEGER, PRIMARY KEY (key, revision)) WITHOUT ROWID;
CREATE TABLE lock_writes (key BLOB, type INTEGER, count INTEGER, PRIMARY KEY (key, type)) WITHOUT ROWID;
CREATE TABLE auth_changes (began REAL, ended REAL, member TEXT);
CREATE INDEX auth_changes_by_end ON auth_changes (ended);
"""


class RecordingIndex:
    """An index of a traffic recording, which the replay uses to put the recorded requests in order.

    The index answers questions such as "which revision had the cluster reached at this time?" and "which keys changed
    at this revision?".

    To build the index:

    1. Call ``read`` with the records of the recording.
    2. Call ``steps_for_poll`` for each Poll record, which is the result of one periodic check of the recorded cluster.
    3. Call ``order_compactions``.

    Args:
        database: A temporary database in which the index creates its tables.
        first: The revision of the snapshot that the recording starts from.
        compacted: The compact revision of that snapshot.

    Attributes:
        last_compaction: The highest known compact revision.
        final_hash: The hash of the cluster's data at the end of the recording, or None if no hash was recorded.
        is_quota_uncertain: Whether the recorded cluster reached its quota or was defragmented.
        has_fragments: Whether a recorded watch response is a fragment.
        largest_watch_response: The size of the largest recorded watch response, in bytes.
        has_json_clients: Whether a recorded request used the JSON gateway.
        users: The users who sent a recorded request.
        failure: The reason why the recording is incomplete, or "" if the recording is complete.
    """

    def __init__(self, database: sqlite3.Connection, first: int, compacted: int) -> None:
        self.first = self.last = first
        self.compacted = self.last_compaction = compacted
        self.final_hash: FinalHash | None = None
        self.failure = ""
        self.is_quota_uncertain = self.has_fragments = self.has_json_clients = self._has_leased_keys = False
        self.largest_watch_response = 0
        self._database = database
        self._last_report = (-math.inf, first)
        self._previous_poll: Poll | None = None
        self._first_auth_revision = 0
        self._auth_read_at = -math.inf  # the start of the last poll whose auth revision cannot have been cached
        self.users: set[str] = set()
        self._auth_unknown_since = math.inf
        database.executescript(SCHEMA)

    def read(self, changes: Iterable[ChangeRecord], calls: Iterable[Assembled]) -> None:
        for change in changes:
            self._read_change(change)
        for record in calls:
            if isinstance(record, UnaryCall | WatchRecord):
                self.users.add(record.origin.user)
                self.has_json_clients |= record.origin.protocol == "json"
            if isinstance(record, UnaryCall):
                self._read_exchange(DecodedCall(record))
            elif isinstance(record, WatchRecord):
                message = record.record
                if isinstance(message, StreamMessage) and message.is_response:
                    response = decode(rpc.WatchResponse, message.body)
                    self._record_revision(message.time, 0 if response is None else response.header.revision)
                    self.has_fragments |= response is not None and response.fragment
                    self.largest_watch_response = max(self.largest_watch_response, len(message.body))
            elif isinstance(record, End) and not record.complete:
                self.failure = record.reason
        self._database.execute(
            "INSERT OR REPLACE INTO seen SELECT time, max(revision) OVER (ORDER BY time) FROM reported"
        )

    def _read_change(self, change: ChangeRecord) -> None:
        if isinstance(change, Revision) and change.revision > self.first:
            self.last = change.revision
            events = rpc.WatchResponse(events=change.events).SerializeToString()
            self._database.execute("INSERT INTO revisions VALUES (?, ?)", (change.revision, events))
            self._record_revision(change.time, change.revision)
            self._has_leased_keys = self._has_leased_keys or any(event.kv.lease for event in change.events)
            if self._has_leased_keys:
                puts = ((event.kv.key, change.revision, event.kv.lease) for event in change.events)
                self._database.executemany("INSERT OR REPLACE INTO puts VALUES (?, ?, ?)", puts)
        elif isinstance(change, Poll):
            self._database.executemany("INSERT OR REPLACE INTO leases VALUES (?, ?)", change.granted.items())
        elif isinstance(change, FinalHash):
            self.final_hash = change
        elif isinstance(change, End) and not change.complete:
            self.failure = change.reason

    def _read_exchange(self, exchange: DecodedCall) -> None:
        if exchange.rpc == "Maintenance.Defragment" or infer_cluster_state.NO_SPACE in exchange.call.error:
            self.is_quota_uncertain = True
        if exchange.rpc in infer_cluster_state.WAITING_RPCS and exchange.request is not None:
            self._expect_lock_writes(exchange)
        if exchange.response is None:
            return
        call, execute = exchange.call, self._database.execute
        self._record_revision(call.time, exchange.revision)
        if infer_cluster_state.has_written(exchange):
            execute("INSERT OR IGNORE INTO writers VALUES (?, ?)", (exchange.revision, call.began))
        elif ttl := infer_cluster_state.granted_ttl(exchange):
            execute("INSERT OR IGNORE INTO leases VALUES (?, ?)", (exchange.response.ID, ttl))
        elif exchange.rpc == "KV.Compact":
            self._add_compaction(exchange.request.revision, read_position(exchange.revision, call.time))
        elif infer_cluster_state.changes_auth(exchange.rpc):
            execute("INSERT INTO auth_changes VALUES (?, ?, ?)", (call.began, call.time, call.origin.member))

    def _expect_lock_writes(self, exchange: DecodedCall) -> None:
        """Note that the server puts a key for a Lock or Campaign request, and deletes that key if the wait fails."""
        types = (Event.PUT, Event.DELETE) if exchange.response is None else (Event.PUT,)
        keys = [b"%s/%x" % (exchange.request.name, lease) for lease in infer_cluster_state.leases_of(exchange)]
        self._database.executemany(
            "INSERT INTO lock_writes VALUES (?, ?, 1) ON CONFLICT (key, type) DO UPDATE SET count = count + 1",
            ((key, each) for key in keys for each in types),
        )

    def claim_lock_write(self, events: Sequence[Event]) -> bool:
        """Attribute a revision's events to a recorded Lock or Campaign request. Return False if none is left."""
        query = "UPDATE lock_writes SET count = count - 1 WHERE key = ? AND type = ? AND count > 0"
        return len(events) == 1 and self._database.execute(query, (events[0].kv.key, events[0].type)).rowcount > 0

    def _record_revision(self, time: float, revision: int) -> None:
        """Record that the cluster had reached ``revision`` by ``time``, according to a response or a watch event."""
        if revision > self._last_report[1] or time < self._last_report[0]:
            self._last_report = time, revision
            self._database.execute("INSERT INTO reported VALUES (?, ?)", self._last_report)

    def _add_compaction(self, target: int, position: ReplayPosition) -> bool:
        """Record a compaction at revision ``target``. Return False if that compaction was already known."""
        if target <= self.compacted:
            return False
        self.last_compaction = max(self.last_compaction, target)
        row = target, max(position.revision, target), position.time
        return self._database.execute("INSERT OR IGNORE INTO compactions VALUES (?, ?, ?)", row).rowcount > 0

    def steps_for_poll(self, poll: Poll) -> list[Step]:
        """Return the replay steps for ``poll``, which is the result of one periodic check of the recorded cluster.

        The list has a LeasesEnded step if leases have ended, and a Compaction step if there was a new compaction.
        ``order_compactions`` may later move the Compaction step.
        """
        self._check_auth_revision(poll)
        position = read_position(self.revision_seen_by(poll.time), poll.time)
        steps = [Step(position, LeasesEnded(poll.ended))] if poll.ended else []
        if self._add_compaction(poll.compacted, position):
            steps.append(Step(position, Compaction(poll.compacted)))
        return steps

    def _check_auth_revision(self, poll: Poll) -> None:
        """Detect unrecorded changes to users or roles. The counts are cumulative, because a poll can be outdated."""
        if not poll.auth_revision:
            return
        previous, self._previous_poll = self._previous_poll, poll
        if previous is None:
            self._first_auth_revision, self._auth_read_at = poll.auth_revision, poll.began
        elif poll.auth_revision > previous.auth_revision:
            recorded = self._value("SELECT count(*) FROM auth_changes WHERE began < ?", poll.time)
            if poll.auth_revision - self._first_auth_revision > recorded:
                since = max(self._auth_read_at, previous.began - BUSY_POLL_SECONDS)
                self._auth_unknown_since = min(self._auth_unknown_since, since)
            self._auth_read_at = poll.began

    @property
    def has_unrecorded_auth_change(self) -> bool:
        return self._auth_unknown_since < math.inf

    def order_compactions(self) -> None:
        rows = self._database.execute("SELECT * FROM compactions ORDER BY target DESC")
        ordered = order_compactions((target, read_position(revision, time)) for target, revision, time in rows)
        self._database.executemany(
            "INSERT INTO compaction_places VALUES (?, ?, ?)",
            ((target, position.revision, position.time) for target, position in ordered),
        )

    # -- queries -----------------------------------------------------------------------------------------------------

    def revision_seen_by(self, time: float) -> int:
        revision = self._value("SELECT revision FROM seen WHERE time <= ? ORDER BY time DESC LIMIT 1", time)
        return max(self.first, revision or 0)

    def latest_possible(self, time: float) -> int:
        low, high = self.revision_seen_by(time), self.revision_seen_by(time + LAG_SECONDS)
        query = "SELECT revision FROM writers WHERE revision > ? AND revision <= ? AND began > ? ORDER BY revision"
        later = self._value(query, low, high, time)
        return high if later is None else int(later) - 1

    def events(self, revision: int) -> Sequence[Event]:
        body = self._value("SELECT events FROM revisions WHERE revision = ?", revision)
        return rpc.WatchResponse.FromString(body or b"").events

    def deleted_keys(self, revision: int) -> list[bytes]:
        events = self.events(revision)
        return [event.kv.key for event in events] if all(event.type == Event.DELETE for event in events) else []

    def lease_before(self, key: bytes, revision: int) -> int | None:
        """Return the lease that ``key`` had before ``revision``, or None if the index does not know it."""
        query = "SELECT lease FROM puts WHERE key = ? AND revision < ? ORDER BY revision DESC LIMIT 1"
        lease: int | None = self._value(query, key, revision)
        return lease

    def compaction_position(self, revision: int) -> ReplayPosition | None:
        query = "SELECT revision, time FROM compaction_places WHERE target >= ? ORDER BY target LIMIT 1"
        row = self._database.execute(query, (revision,)).fetchone()
        return read_position(*row) if row else None

    def lease_ttl(self, lease: int) -> int:
        """Return the granted TTL of a lease, or an arbitrary default if the recording does not contain that TTL."""
        return int(self._value("SELECT ttl FROM leases WHERE id = ?", lease) or UNKNOWN_TTL)

    def is_auth_certain(self, call: UnaryCall) -> bool:
        """Return whether the recording shows which users, roles and permissions were in effect for a request."""
        query = (
            "SELECT 1 FROM auth_changes WHERE ended > ? AND began < ? AND (ended > ? OR member != ?) "
            "AND NOT (began = ? AND ended = ?)"
        )
        values = call.began - LAG_SECONDS, call.time, call.began, call.origin.member, call.began, call.time
        return call.time < self._auth_unknown_since and not self._value(query, *values)

    def _value(self, query: str, *values: object) -> Any:
        row = self._database.execute(query, values).fetchone()
        return row[0] if row else None
