"""Turn a recording into replay steps by applying the ordering rules, and sort the steps in a temporary database.

The database keeps memory usage from growing with the length of the recording.
"""

from __future__ import annotations

import math
import pickle
import sqlite3
from collections.abc import Iterable, Iterator
from typing import Protocol

from pyetcd.conformance.case_format.compare import Difference
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.kv_pb2 import Event
from pyetcd.traffic_recording.records import CallRecord, ChangeRecord, Origin, Poll, StreamMessage, UnaryCall, Undecoded

from ...traffic_analysis.decoded_call import DecodedCall
from ...traffic_analysis.stream_assembly import WatchRecord, assemble
from ..comparison import display_text
from ..verdict_counts import Results
from .ordering import position_request
from .recording_index import RecordingIndex
from .steps import Compaction, Delivery, ReplayPosition, Skipped, Step, read_position
from .watch_ordering import WatchOrdering

V2_API = Difference("API version", "v2", "v3 only (pyetcd and etcd 3.6 or later have no v2 API)")
BATCH_BYTES = 1 << 16
SCHEMA = """
CREATE TABLE steps (revision INTEGER, phase INTEGER, time REAL, action BLOB);
CREATE TABLE deliveries (stream INTEGER, watcher INTEGER, body BLOB);
"""
INDEXES = """
CREATE INDEX steps_by_place ON steps (revision, phase, time);
CREATE INDEX deliveries_by_watcher ON deliveries (stream, watcher);
"""


class Records(Protocol):
    """The interface for reading a recording. Each method reads its file from the beginning.

    ``calls()`` returns the client traffic, and ``changes()`` returns the changes to the cluster.
    """

    def calls(self) -> Iterable[CallRecord]: ...

    def changes(self) -> Iterable[ChangeRecord]: ...


class Plan:
    """The ordered list of steps that replay a recording. A step is one action, such as sending a recorded request.

    Args:
        records: The recording.
        database: A temporary database in which the plan is stored.
        first: The revision of the snapshot that the recording starts from.
        compacted: The compact revision of that snapshot.
        results: The counters for the replay's report. Each request that is left out of the plan is counted there, as
            "undecided" if its correct response is unknown, or else as "skipped".
    """

    def __init__(
        self, records: Records, database: sqlite3.Connection, first: int, compacted: int, results: Results
    ) -> None:
        self.index = RecordingIndex(database, first, compacted)
        self.size = 0
        self._database, self._results = database, results
        self._watches: dict[int, WatchOrdering] = {}
        database.executescript(SCHEMA)
        self.index.read(records.changes(), assemble(records.calls()))
        self._add_changes(records.changes())
        for record in assemble(records.calls()):
            if isinstance(record, UnaryCall):
                self._add_call(record)
            elif isinstance(record, WatchRecord):
                self._add_watch(record)
            elif isinstance(record, Undecoded):
                skipped = Skipped("the recorder could not decode a request or a connection's traffic")
                results.undecoded[display_text(record.reason)] += 1
                results.count(Origin("", record.client), "(unknown)", skipped)
        database.executescript(INDEXES)

    def steps(self) -> Iterator[Step]:
        batch, size = [], 0  # Decoding in batches is cheaper, because waiting for the server evicts the CPU caches.
        for *position, action in self._database.execute("SELECT * FROM steps ORDER BY revision, phase, time"):
            batch.append(Step(ReplayPosition(*position), pickle.loads(action)))
            if (size := size + len(action)) >= BATCH_BYTES:
                yield from batch
                batch, size = [], 0
        yield from batch

    def recorded_events(self, stream: int, watcher: int) -> Iterator[Event]:
        """Yield the events that a watcher received, regardless of how they were batched."""
        query = "SELECT rowid, body FROM deliveries WHERE stream = ? AND watcher = ? AND rowid > ? ORDER BY rowid"
        position = 0
        while row := self._database.execute(f"{query} LIMIT 1", (stream, watcher, position)).fetchone():
            position = row[0]
            yield from rpc.WatchResponse.FromString(row[1]).events

    def _add_changes(self, changes: Iterable[ChangeRecord]) -> None:
        index, compactions = self.index, []
        for poll in (change for change in changes if isinstance(change, Poll)):
            for step in index.steps_for_poll(poll):
                if isinstance(step.action, Compaction):
                    compactions.append(step.action)
                else:
                    self._add(step)
        index.order_compactions()
        for compaction in compactions:
            if position := index.compaction_position(compaction.revision):
                self._add(Step(position, compaction))
        if index.final_hash and index.final_hash.revision >= index.first:
            self._add(Step(read_position(index.final_hash.revision, math.inf), index.final_hash))

    def _add_call(self, call: UnaryCall) -> None:
        exchange = DecodedCall(call)
        # A server without the v2 API responds with 404, which clients use to detect the API version.
        if exchange.rpc.startswith("HTTP /v2/") and call.error != "HTTP status 404":
            revision = self.index.revision_seen_by(call.time)
            self._results.count(call.origin, exchange.rpc, [V2_API], revision, call.origin.path.encode())
            return
        position = position_request(exchange, self.index)
        if isinstance(position, ReplayPosition):
            self._add(Step(position, call))
            self._results.pending += 1
        else:
            self._results.count(call.origin, exchange.rpc, position)

    def _add_watch(self, watch: WatchRecord) -> None:
        record = watch.record
        if record.stream not in self._watches:
            self._watches[record.stream] = WatchOrdering(record.stream, watch.origin, self.index)
        if isinstance(record, StreamMessage):
            planned = self._watches[record.stream].add(record)
        else:
            planned = self._watches.pop(record.stream).close(record.time)
        for each in planned:
            if isinstance(each, Step):
                self._add(each)
                self._results.pending += each.is_watch_request
            elif isinstance(each, Delivery):
                self._database.execute("INSERT INTO deliveries VALUES (?, ?, ?)", each)
            else:
                self._results.count(watch.origin, "Watch.Watch", each)

    def _add(self, step: Step) -> None:
        revision, phase, time = step.position
        if revision <= self.index.last:
            self.size += 1
            row = revision, int(phase), time, pickle.dumps(step.action)
            self._database.execute("INSERT INTO steps VALUES (?, ?, ?, ?)", row)
