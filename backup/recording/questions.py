"""What a watch does not tell, asked for each second: how far the source is, compactions, leases, changed users."""

from __future__ import annotations

from collections.abc import Callable

import grpc
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.backup_pb2 import SourceHash
from pyetcd.source.auth import auth_status
from pyetcd.source.client import WATCH, ClusterClient, details, is_compacted
from pyetcd.source.leases import describe_leases, lease_ids

from ..dating import Mark
from .draft import Draft
from .one_cluster import OneCluster
from .watching import OtherHistory

HASH_KV = "/etcdserverpb.Maintenance/HashKV"
PROMPT_MILLISECONDS = 1000
WATCH_SECONDS = 5.0
HASH_SECONDS = 15.0


class Questions:
    """Asks ``source``, and notes the answers in ``draft``.

    ``compacted``: as far as the source is known to have compacted.  ``clock`` gives the present moment.
    """

    def __init__(self, source: OneCluster, draft: Draft, clock: Callable[[], int], compacted: int) -> None:
        self.source = source
        self.draft = draft
        self.clock = clock
        self.compacted = compacted
        self._leases: set[int] | None = None

    def ask(self) -> None:
        """Ask for all but the users.  Raises OtherHistory, SourceError, grpc.RpcError."""
        self._mark()
        self._ask_for_leases()

    def _mark(self) -> None:
        """Note where the source is.  A slow answer may count changes made long after the question, and is left out."""
        moment, reached = self.clock(), self.draft.last
        revision = self._revision()
        if revision < reached:
            raise OtherHistory
        if revision == reached or self.clock() - moment <= PROMPT_MILLISECONDS:
            self.draft.mark(Mark(moment, revision))

    def _revision(self) -> int:
        """Return it by a read that also fails when the source has been compacted meanwhile."""
        try:
            header = self._header(max(self.compacted, 1))
        except grpc.RpcError as refusal:
            if is_compacted(refusal):
                self.compacted = self._compact_revision()
                self.draft.compacted(self.compacted)
            elif "future revision" not in details(refusal):
                raise
            header = self._header(0)
        return header.revision

    def _header(self, revision: int) -> rpc.ResponseHeader:
        return self.source.range(rpc.RangeRequest(key=b"\0", revision=revision, count_only=True)).header

    def _compact_revision(self) -> int:
        """Return it from the refusal of a watch in the compacted past."""
        create = rpc.WatchCreateRequest(key=b"\0", start_revision=max(self.compacted, 1))
        request = rpc.WatchRequest(create_request=create).SerializeToString()
        call = self.source.stream(WATCH, iter([request]), timeout=WATCH_SECONDS)
        try:
            answers = map(rpc.WatchResponse.FromString, call)
            return next((each.compact_revision for each in answers if each.compact_revision), self.compacted)
        finally:
            call.cancel()

    def ask_for_hash(self) -> None:
        """Note the hash of the newest revision: the source reads all it holds for it.  Raises as ``ask`` does."""
        revision = self.draft.last
        answer = self.source.call(
            HASH_KV, rpc.HashKVRequest(revision=revision), rpc.HashKVResponse.FromString, timeout=HASH_SECONDS
        )
        compacted = max(answer.compact_revision, 0)
        self.draft.hash(SourceHash(revision=revision, compacted=compacted, hash=answer.hash))

    def _ask_for_leases(self) -> None:
        ids = set(lease_ids(self.source))
        known = self._leases or set()
        new = describe_leases(self.source, sorted(ids - known))
        if self._leases is None or ids != known:
            granted = {each.ID: each.grantedTTL for each in new}
            self.draft.leases(granted, known - ids, are_all=self._leases is None)
            self._leases = ids


def auth_state(source: ClusterClient) -> int:
    """Return a number that changes when users and roles do; 0 where the source does not say (before 3.5).

    Raises SourceError, grpc.RpcError.
    """
    status = auth_status(source)
    return 0 if status is None else 2 * status[1] + status[0]
