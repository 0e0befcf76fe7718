"""A client that reads no events until the workload has ended, so that the server's buffers fill up."""

from __future__ import annotations

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace
from math import ceil

from pyetcd.pb.rpc_pb2 import RequestOp, TxnResponse, WatchRequest, WatchResponse

from ..case_format.requests import compare_and_swap_txn
from ..case_format.schema import rpc_for
from ..watch_stream_checker import WatchStreamChecker
from ..wire.client import Call, decode
from ..wire.pending_watch_responses import PROGRESS
from .history import ObservedEvent, ObservedResponse, WatchHistory, Write
from .races import WrongRaceResult
from .watch_checker import RevisionLog, check_watch
from .workload import CALL_SECONDS, FailoverClient, WorkloadConfig, read_log, to_observed_event

WATCHERS = 12  # Each watcher adds a response to the stream for each write.
MIN_REVISIONS, REVISIONS_PER_SECOND = 300, 100  # The rate lowers the minimum for a very short test.
WRITERS = 16  # One writer would need too many round trips on a distant cluster.
VALUE = b"." * 1000
IDLE_SECONDS = 0.2  # A busy server needs time to queue the events.
MAX_REVISIONS = 5000  # This limits the time for reading after a long workload.


class StalledReader:
    """Several watchers on one stream. The server may end them, but it must not skip events or fall silent."""

    def __init__(self, connection: FailoverClient, load: WorkloadConfig, start: int) -> None:
        self._connection, self._checker = connection, WatchStreamChecker(load.kubernetes)
        self._load = load
        self.writes: list[Write] = []
        self.keys = [load.prefix + b"backlog/%d" % number for number in range(WRITERS)]
        self._watch = WatchHistory("stalled reader", load.prefix, load.range_end, start, prev_kv=True)
        self._call = Call(connection.channel, rpc_for("Watch.Watch"), None, [], None, gzip=False, paused=True)
        span = {"key": load.prefix, "range_end": load.range_end}
        request = WatchRequest(
            create_request={**span, "start_revision": start, "prev_kv": True, "progress_notify": True}
        )
        for _ in range(WATCHERS):
            self._checker.send(request)
            self._call.send(request.SerializeToString())

    def close(self) -> None:
        self._call.cancel()
        self._connection.close()

    def fill_backlog(
        self, writer: FailoverClient, log: RevisionLog, seconds: float, reader: WatchHistory
    ) -> RevisionLog:
        """Write ``keys`` until even a slow server has a long backlog, and return ``log`` with all later revisions.

        ``seconds`` is the duration of the workload, and ``reader`` records the stream that reads the revisions. The
        method closes ``writer``, and raises grpc.RpcError or WrongRaceResult.
        """
        missing = min(MIN_REVISIONS, int(seconds * REVISIONS_PER_SECOND)) - len(log)

        def write(key: bytes) -> int:
            put = RequestOp(request_put={"key": key, "value": VALUE})
            revision = 0
            for _ in range(max(1, ceil(missing / WRITERS))):
                response = writer.call("KV/Txn", compare_and_swap_txn(key, revision, put), TxnResponse)
                if not response.succeeded:
                    raise WrongRaceResult(
                        f"the only writer of {key.decode()} got a conflict at mod revision {revision}"
                    )
                self.writes.append(Write(revision := response.header.revision, key, VALUE))
            return revision

        with closing(writer), ThreadPoolExecutor(WRITERS) as pool:
            revision = max(pool.map(write, self.keys))
            time.sleep(IDLE_SECONDS)
            return log | read_log(writer, self._load, max(log, default=self._watch.start - 1) + 1, revision, reader)

    def check(self, log: RevisionLog, current_revision: Callable[[], int] | None = None) -> dict[str, str]:
        """Read the backlog, and return the violations by guarantee. Raises grpc.RpcError for a malformed response."""
        if not log:
            return {}
        last = sorted(log)[:MAX_REVISIONS][-1]
        received = self._read(last)
        if current_revision:
            self._checker.check_store_revision(current_revision())
        violations = {rule.guarantee: text for rule, text in self._checker.violations.items()}
        if self._checker.unanswered and not (self._call.ended or violations):
            violations["reliable"] = f"{self._checker.unanswered} of {WATCHERS} create requests got no response"
        for watch_id, watcher in self._checker.by_id.items():
            responses = received.get(watch_id, [])
            is_ended = self._call.ended or self._checker.violations or watcher.cancel_reason is not None
            due = max((each.events[-1].revision for each in responses), default=0) if is_ended else last
            violations |= check_watch(replace(self._watch, responses=responses, created_at=[0]), log, due)
        return {name: f"watcher {self._watch.name!r}: {text}" for name, text in violations.items()}

    def _read(self, last: int) -> dict[int, list[ObservedResponse]]:
        self._checker.send(WatchRequest.FromString(PROGRESS))
        self._call.send(PROGRESS)  # The answer must not overtake the backlog.
        self._call.resume()
        received: dict[int, list[ObservedResponse]] = {}
        decoded: dict[bytes, ObservedEvent] = {}  # All watchers get the same events.
        finished: set[int] = set()
        deadline = time.monotonic() + CALL_SECONDS
        while len(finished) < WATCHERS and not self._checker.violations and (left := deadline - time.monotonic()) > 0:
            if (body := self._call.next(left)) is None:
                break
            self._checker.receive(response := decode(WatchResponse, body))
            events = tuple(
                decoded.get(raw := each.SerializeToString()) or decoded.setdefault(raw, to_observed_event(each))
                for each in response.events
            )
            if events:
                received.setdefault(response.watch_id, []).append(ObservedResponse(response.header.revision, events))
                deadline = time.monotonic() + CALL_SECONDS
            if response.canceled or (events and events[-1].revision >= last):
                finished.add(response.watch_id)
        return received
