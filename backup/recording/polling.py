"""Poll every second for what a watch does not report: the current revision, compactions, leases and auth changes."""

from __future__ import annotations

from collections.abc import Callable

import grpc
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.backup_pb2 import SourceHash
from pyetcd.remote_cluster.auth import auth_status
from pyetcd.remote_cluster.client import WATCH, ClusterClient, details, is_compacted
from pyetcd.remote_cluster.leases import describe_leases, lease_ids

from ..time_to_revision import RevisionTimestamp
from .buffer import ChangeBuffer
from .change_stream import TimelineChanged
from .pinned_client import PinnedClient

HASH_KV = "/etcdserverpb.Maintenance/HashKV"
FAST_RESPONSE_MILLISECONDS = 1000
WATCH_SECONDS = 5.0
HASH_SECONDS = 15.0


class SourcePoller:
    """Polls the source cluster for its revision, compactions, leases and auth changes, and records them in ``buffer``.

    ``compacted`` is the source's last known compact revision. ``clock`` returns the current time.
    """

    def __init__(self, source: PinnedClient, buffer: ChangeBuffer, clock: Callable[[], int], compacted: int) -> None:
        self.source = source
        self.buffer = buffer
        self.clock = clock
        self.compacted = compacted
        self._leases: set[int] | None = None

    def poll(self) -> None:
        """Poll everything except the auth state. Raises TimelineChanged, SourceError or grpc.RpcError."""
        self._mark()
        self._poll_leases()

    def _mark(self) -> None:
        """Record a mark, which is the source cluster's revision at the current time.

        A slow response is ignored if it may include changes from long after the request.
        """
        timestamp, reached = self.clock(), self.buffer.last
        revision = self._revision()
        if revision < reached:
            raise TimelineChanged
        if revision == reached or self.clock() - timestamp <= FAST_RESPONSE_MILLISECONDS:
            self.buffer.mark(RevisionTimestamp(timestamp, revision))

    def _revision(self) -> int:
        """Return the source's revision, using a read that also detects a new compaction."""
        try:
            header = self._header(max(self.compacted, 1))
        except grpc.RpcError as refusal:
            if is_compacted(refusal):
                self.compacted = self._compact_revision()
                self.buffer.compacted(self.compacted)
            elif "future revision" not in details(refusal):
                raise
            header = self._header(0)
        return header.revision

    def _header(self, revision: int) -> rpc.ResponseHeader:
        return self.source.range(rpc.RangeRequest(key=b"\0", revision=revision, count_only=True)).header

    def _compact_revision(self) -> int:
        """Return the compact revision, which the source reports when it cancels a watch on a compacted revision."""
        create = rpc.WatchCreateRequest(key=b"\0", start_revision=max(self.compacted, 1))
        request = rpc.WatchRequest(create_request=create).SerializeToString()
        call = self.source.stream(WATCH, iter([request]), timeout=WATCH_SECONDS)
        try:
            responses = map(rpc.WatchResponse.FromString, call)
            return next((each.compact_revision for each in responses if each.compact_revision), self.compacted)
        finally:
            call.cancel()

    def poll_hash(self) -> None:
        """Record the source's HashKV at the newest revision. The source reads all its data to compute the hash.

        Raises like ``poll``.
        """
        revision = self.buffer.last
        response = self.source.call(
            HASH_KV, rpc.HashKVRequest(revision=revision), rpc.HashKVResponse.FromString, timeout=HASH_SECONDS
        )
        compacted = max(response.compact_revision, 0)
        self.buffer.hash(SourceHash(revision=revision, compacted=compacted, hash=response.hash))

    def _poll_leases(self) -> None:
        ids = set(lease_ids(self.source))
        known = self._leases or set()
        new = describe_leases(self.source, sorted(ids - known))
        if self._leases is None or ids != known:
            granted = {each.ID: each.grantedTTL for each in new}
            self.buffer.leases(granted, known - ids, are_all=self._leases is None)
            self._leases = ids


def auth_state(source: ClusterClient) -> int:
    """Return a number that changes whenever users or roles change, or 0 if the source is older than 3.5.

    Raises SourceError or grpc.RpcError.
    """
    status = auth_status(source)
    return 0 if status is None else 2 * status[1] + status[0]
