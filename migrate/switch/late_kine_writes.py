"""Find the writes that kine accepts after a cutover, because a command that stops its clients can return too early."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import NamedTuple

from pyetcd.pb import kv_pb2 as kvpb
from pyetcd.pb import mirror_pb2 as mirror
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.errors import Diverged, SourceCompacted
from pyetcd.remote_cluster.recent_errors import EXPECTED_ERRORS, describe_error
from pyetcd.remote_cluster.supervised_thread import RETRY_INTERVAL_SECONDS

from ..source.lag import LagTracker
from ..source.watch_session import ReplicationSession

CATCH_UP_SECONDS = 5.0  # A kine that shares its database finds the writes of another kine once a second.


class LateWrites(NamedTuple):
    """The keys that clients have changed, and the reason why there may be more."""

    keys: list[bytes]
    problem: str


def find_late_writes(kine: ClusterClient, position: int, deadline: float) -> LateWrites:
    """Watch the changes after ``position`` until the monotonic time ``deadline``."""
    observer, problem = _Observer(kine, position, deadline), ""
    while not observer.is_finished:
        try:
            observer.watch()
        except EXPECTED_ERRORS as error:
            if isinstance(error, SourceCompacted | Diverged) or time.monotonic() > deadline:
                problem = describe_error(error)
                break
            time.sleep(RETRY_INTERVAL_SECONDS)
    return LateWrites(sorted(observer.keys), problem)


class _Observer:
    """Implements ``TransactionSink``."""

    def __init__(self, kine: ClusterClient, position: int, deadline: float) -> None:
        self.revision = position
        self.keys: set[bytes] = set()
        self.is_finished = False
        self._kine = kine
        self._deadline = deadline
        self._last: tuple[int, float] | None = None  # kine's revision after the deadline, and the time of that read

    def watch(self) -> None:
        session = ReplicationSession(self._kine, self, None, LagTracker(self.revision), gapless=False)

        def stop_if_finished() -> None:
            if self._has_seen_everything():
                self.is_finished = True
                session.stop()

        session.run(stop_if_finished)

    def _has_seen_everything(self) -> bool:
        if time.monotonic() < self._deadline:
            return False
        self._last = self._last or (self._kine.revision(), time.monotonic())
        revision, read_at = self._last
        # kine also assigns revisions that have no event.
        return self.revision >= revision or time.monotonic() > read_at + CATCH_UP_SECONDS

    def apply_changes(self, requests: Sequence[bytes]) -> list[str]:
        for each in map(mirror.MirrorRequest.FromString, requests):
            self.keys.update(event.kv.key for event in each.events if not self._is_expiry(event))
            self.revision = each.revision
        return []

    def _is_expiry(self, event: kvpb.Event) -> bool:
        """kine itself deletes the keys that have a TTL, and its delete events do not show the TTL."""
        if event.type != kvpb.Event.DELETE:
            return False
        before = rpc.RangeRequest(key=event.kv.key, revision=self.revision)
        return all(kv.lease for kv in self._kine.range(before).kvs)
