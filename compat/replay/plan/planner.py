"""Turn a recording into replay steps by applying the ordering rules, and sort the steps in a temporary database."""

from __future__ import annotations

import math
import pickle
import sqlite3
from collections.abc import Iterable, Iterator
from typing import Protocol

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.kv_pb2 import Event
from pyetcd.traffic_recording.records import CallRecord, ChangeRecord, Origin, Poll, StreamMessage, UnaryCall, Undecoded

from ...traffic_analysis.decoded_call import DecodedCall
from ...traffic_analysis.stream_assembly import WatchRecord, assemble
from ..verdict_counts import Results
from .ordering import place_request
from .recording_index import Timeline
from .steps import Compaction, Delivery, Place, Skipped, Step, after
from .watch_ordering import WatchOrdering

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
        self.timeline = Timeline(database, first, compacted)
        self.size = 0
        self._database, self._results = database, results
        self._watches: dict[int, WatchOrdering] = {}
        database.executescript(SCHEMA)
        self.timeline.read(records.changes(), assemble(records.calls()))
        self._add_changes(records.changes())
        for record in assemble(records.calls()):
            if isinstance(record, UnaryCall):
                self._add_call(record)
            elif isinstance(record, WatchRecord):
                self._add_watch(record)
            elif isinstance(record, Undecoded):
                skipped = Skipped("the recorder could not decode a request or a connection's traffic")
                results.count(Origin("", record.client), "(unknown)", skipped)
        database.executescript(INDEXES)

    def steps(self) -> Iterator[Step]:
        for *place, action in self._database.execute("SELECT * FROM steps ORDER BY revision, phase, time"):
            yield Step(Place(*place), pickle.loads(action))

    def recorded_events(self, stream: int, watcher: int) -> Iterator[Event]:
        """Yield the events that a watcher received, regardless of how they were batched."""
        query = "SELECT rowid, body FROM deliveries WHERE stream = ? AND watcher = ? AND rowid > ? ORDER BY rowid"
        position = 0
        while row := self._database.execute(f"{query} LIMIT 1", (stream, watcher, position)).fetchone():
            position = row[0]
            yield from rpc.WatchResponse.FromString(row[1]).events

    def _add_changes(self, changes: Iterable[ChangeRecord]) -> None:
        timeline, compactions = self.timeline, []
        for poll in (change for change in changes if isinstance(change, Poll)):
            for step in timeline.steps_for_poll(poll):
                if isinstance(step.action, Compaction):
                    compactions.append(step.action)
                else:
                    self._add(step)
        timeline.order_compactions()
        for compaction in compactions:
            if place := timeline.compaction_place(compaction.revision):
                self._add(Step(place, compaction))
        if timeline.final_hash and timeline.final_hash.revision >= timeline.first:
            self._add(Step(after(timeline.final_hash.revision, math.inf), timeline.final_hash))

    def _add_call(self, call: UnaryCall) -> None:
        exchange = DecodedCall(call)
        place = place_request(exchange, self.timeline)
        if isinstance(place, Place):
            self._add(Step(place, call))
            self._results.pending += 1
        else:
            self._results.count(call.origin, exchange.rpc, place)

    def _add_watch(self, watch: WatchRecord) -> None:
        record = watch.record
        if record.stream not in self._watches:
            self._watches[record.stream] = WatchOrdering(record.stream, watch.origin, self.timeline)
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
        revision, phase, time = step.place
        if revision <= self.timeline.last:
            self.size += 1
            row = revision, int(phase), time, pickle.dumps(step.action)
            self._database.execute("INSERT INTO steps VALUES (?, ?, ?, ?)", row)
