"""Record the cluster state that the proxy cannot see in client traffic.

This state consists of a snapshot, the events of every revision, the leases, the compactions and the auth revision.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Iterable
from contextlib import suppress
from typing import Any

import grpc
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.auth import HASH_KV, AuthPoller
from pyetcd.remote_cluster.change_stream import ChangeStream, WatchCompacted
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.compaction import compact_revision, is_revision_compacted
from pyetcd.remote_cluster.endpoint_selection import connect, probe_endpoints
from pyetcd.remote_cluster.errors import ClusterError, TimelineChanged, WrongCluster
from pyetcd.remote_cluster.leases import describe_leases, lease_ids
from pyetcd.remote_cluster.progress_meter import Progress
from pyetcd.remote_cluster.recent_errors import ErrorTracker
from pyetcd.remote_cluster.snapshot import stream_snapshot
from pyetcd.remote_cluster.supervised_thread import SupervisedThread
from pyetcd.traffic_recording.block_encoder import ChangeLog
from pyetcd.traffic_recording.writer import RecordingWriter

from .console_output import Warnings

CONNECT_SECONDS = 5.0
POLL_SECONDS = 1.0
HASH_SECONDS = 15.0  # The member reads all of its data.
FINAL_TIMEOUT_SECONDS = 3.0  # the time for each request at the end of the recording
CATCH_UP_SECONDS = 5.0  # the time for which the watch may make no progress at the end of the recording


class ClusterStateRecorder:
    """Records the state of the cluster: first a snapshot, and then all changes.

    The constructor saves the snapshot through ``writer``, and starts background threads that watch and poll the
    cluster. It raises ClusterError or grpc.RpcError if the cluster cannot be read, and OSError if the snapshot cannot
    be saved.
    """

    def __init__(self, source: ClusterClient, writer: RecordingWriter, warnings: Warnings) -> None:
        self._source = source
        self._auth = AuthPoller(source)
        self._leases: set[int] = set()
        self._compacted = 0
        self._polling = threading.Lock()
        connect(source, CONNECT_SECONDS)
        _require_one_cluster(source)
        status, revision = source.status(), source.revision()
        errors = ErrorTracker(warnings, "recording")
        self._polls = SupervisedThread("polling the cluster", self._poll, errors, interval=POLL_SECONDS)
        self._changes = changes = _Changes(source, writer.changes, revision)
        # The watch starts first, because a snapshot does not say which revision it has.
        self._watch = ChangeStream(source, status.header.cluster_id, changes, time.monotonic_ns, errors, changes)
        stream_snapshot(source, writer.save_snapshot, Progress())
        self._poll()
        writer.start(recorder="proxy", server_version=status.version, revision=revision)
        self._polls.start()

    @property
    def gap_reason(self) -> str:
        """The reason why recording the cluster's writes has stopped, or "" if recording continues."""
        if isinstance(self._watch.fatal_error, WatchCompacted):
            return f"the cluster compacted revision {self._changes.last} before the next revision was recorded"
        return "the cluster was restored from a backup" if self._watch.fatal_error else ""

    def flush(self) -> None:
        with self._changes.lock:
            self._changes.log.flush()

    def finish(self, required: int) -> str:
        """Record the cluster's remaining changes and the final hash of its data.

        Return "" if all changes up to revision ``required`` were recorded. Otherwise, return the reason why they were
        not.
        """
        self._polls.stop()
        self._source.retry_timeout = FINAL_TIMEOUT_SECONDS
        current = 0
        with suppress(grpc.RpcError, ClusterError):
            current = self._poll(is_final=True)
        self._catch_up(max(required, current))
        self._watch.stop()
        last = self._changes.last
        if current:
            with suppress(grpc.RpcError, ClusterError):  # A replay works without the hash.
                self._record_hash(last)
        if last >= required:
            return ""
        return self.gap_reason or (
            f"the last changes are missing: clients saw revision {required}, but the recorder received changes only "
            f"up to revision {last}"
        )

    def _catch_up(self, revision: int) -> None:
        last, progressed = self._changes.last, time.monotonic()
        while last < revision and not self.gap_reason and time.monotonic() < progressed + CATCH_UP_SECONDS:
            time.sleep(0.02)
            if self._changes.last > last:
                last, progressed = self._changes.last, time.monotonic()

    def _record_hash(self, revision: int) -> None:
        request = rpc.HashKVRequest(revision=revision)
        response = self._source.call_once(HASH_KV, request, rpc.HashKVResponse.FromString, HASH_SECONDS)
        compacted = max(response.compact_revision, 0)
        self._changes.log.final_hash(time.monotonic(), revision=revision, compacted=compacted, hash=response.hash)

    def _poll(self, *, is_final: bool = False) -> int:
        """Read and record the cluster's leases, compact revision and auth revision. Return the current revision."""
        with self._polling:
            if self._polls.stopped.is_set() and not is_final:
                return 0
            source, began = self._source, time.monotonic()
            revision = source.revision()
            leases = set(lease_ids(source))
            granted = {each.ID: each.grantedTTL for each in describe_leases(source, sorted(leases - self._leases))}
            if is_revision_compacted(source, max(self._compacted, 1)):
                self._compacted = compact_revision(source, self._compacted)
            _, auth_revision = self._auth.status(fresh=is_final) or (False, 0)
            with self._changes.lock:
                self._changes.log.poll(
                    time.monotonic(),
                    began,
                    revision=revision,
                    compacted=self._compacted,
                    auth_revision=auth_revision,
                    granted=granted,
                    ended=sorted(self._leases - leases),
                )
            self._leases = (self._leases & leases).union(granted)
            return revision


class _Changes:
    """Appends a cluster's watch events to a traffic recording, and detects a restore of the cluster from a backup.

    Attributes:
        log: The part of the recording that stores the cluster's changes.
        lock: The lock that a thread must hold while it uses ``log``.
        last: The latest revision that has been recorded.
    """

    def __init__(self, source: ClusterClient, log: ChangeLog, last: int) -> None:
        self.log = log
        self.last = last
        self.lock = threading.Lock()
        self.is_confirmed = threading.Event()
        self._source = source
        self._is_closed = False

    def add(self, timestamp: int, last: int, body: bytes) -> None:
        with self.lock:
            if not self._is_closed:
                self.log.events(time.monotonic(), body)  # A poll may have been appended since ``timestamp``.
                self.last = last

    def ends_with(self, events: Iterable[Any]) -> bool:
        return True  # Events are not kept, so a restore is detected only by ``check``.

    def close(self) -> None:
        with self.lock:
            self._is_closed = True

    def check(self) -> None:
        if self._source.revision() < self.last:
            raise TimelineChanged


def _require_one_cluster(source: ClusterClient) -> None:
    """Raise WrongCluster if the members that respond belong to several clusters."""
    probes = probe_endpoints(source) if len(source.endpoints) > 1 else {}
    members = {each.header.cluster_id: name for name, each in probes.items() if isinstance(each, rpc.StatusResponse)}
    if len(members) > 1:
        raise WrongCluster(
            f"{' and '.join(members.values())} belong to different clusters. Record each cluster separately"
        )
