"""Build the records of a recording in memory, and plan their replay."""

from __future__ import annotations

from collections import Counter
from contextlib import closing
from typing import Any

from pyetcd.compat.replay.plan.planner import Plan
from pyetcd.compat.replay.plan.steps import Step
from pyetcd.compat.replay.verdict_counts import Results
from pyetcd.compat.traffic_analysis.open_recording import scratch_database
from pyetcd.conformance.case_format.schema import RPCS

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.kv_pb2 import Event
from pyetcd.traffic_recording.records import End, Origin, Poll, Revision, StreamMessage, StreamOpened, UnaryCall

FIRST = 10
"""The revision of the snapshot."""
COMPACTED = (11, "etcdserver: mvcc: required revision has been compacted")
FUTURE = (11, "etcdserver: mvcc: required revision is a future revision")
NO_LEASE = (5, "etcdserver: requested lease not found")
DENIED = (7, "etcdserver: permission denied")


def call(name: str, began: float, ended: float, revision: int, request: Any = (), **response: Any) -> UnaryCall:
    """Return a successful request whose response has ``revision`` in its header."""
    body = RPCS[name].response(header={"revision": revision}, **response).SerializeToString()
    return failure(name, began, ended, (0, ""), request)._replace(response=body)


def failure(name: str, began: float, ended: float, status: tuple[int, str], request: Any = ()) -> UnaryCall:
    body = RPCS[name].request(**dict(request)).SerializeToString()
    return UnaryCall(ended, began, Origin(RPCS[name].path, "10.0.0.1:5000"), body, b"", *status)


def put(key: bytes, revision: int, value: bytes = b"", **fields: Any) -> Event:
    return Event(kv={"key": key, "mod_revision": revision, "value": value}, **fields)


def delete(key: bytes, revision: int) -> Event:
    return Event(type=Event.DELETE, kv={"key": key, "mod_revision": revision})


def revision(time: float, *events: Event) -> Revision:
    return Revision(time, events[0].kv.mod_revision, events)


def puts(*times: float) -> list[Revision]:
    """Return one revision after the snapshot for each time."""
    return [revision(time, put(b"k", number)) for number, time in enumerate(times, FIRST + 1)]


def poll(time: float, compacted: int = 0, auth_revision: int = 0, ended: Any = ()) -> Poll:
    return Poll(time, time - 0.1, FIRST, compacted, auth_revision, {}, list(ended))


def watch(*messages: tuple[float, Any]) -> list[Any]:
    """Return the records of watch stream 1 from pairs of a time and a message."""
    records = [
        StreamMessage(t, 1, isinstance(each, rpc.WatchResponse), each.SerializeToString()) for t, each in messages
    ]
    return [StreamOpened(0, 1, Origin(RPCS["Watch.Watch"].path)), *records]


class Planned:
    """The plan of a recording. ``actions`` has the actions in order, and ``reasons`` says why others are missing."""

    def __init__(self, calls: list[Any], changes: list[Any], compacted: int = 0) -> None:
        self._calls, self._changes = calls, changes
        results = Results()
        with closing(scratch_database()) as database:
            plan = Plan(self, database, FIRST, compacted, results)
            self.steps: list[Step] = list(plan.steps())
            self.events = [event.kv.mod_revision for event in plan.recorded_events(1, 1)]
            self.uncertain = [c for c in calls if isinstance(c, UnaryCall) and not plan.index.is_auth_certain(c)]
        self.actions = [step.action for step in self.steps]
        self.revisions = [step.position.revision for step in self.steps]
        self.reasons = Counter((verdict, reason) for verdict, _, reason in results.reasons.elements())

    def calls(self) -> list[Any]:
        return [*sorted(self._calls, key=lambda record: record.time), End(100, True, "")]

    def changes(self) -> list[Any]:
        return [*sorted(self._changes, key=lambda record: record.time), End(100, True, "")]
