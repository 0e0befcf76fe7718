"""The rules for following a watch without missing a change. Migration, export and backup share these rules.

A compaction at exactly the next revision that a watch needs can remove that revision's deletions without any error.
Two rules detect this loss:

- A watch starts at the last received revision instead of the next revision, so that the cluster rejects the watch.
- Before a response from the member's history is accepted, the last received revision must still be readable.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, NamedTuple

import grpc

from pyetcd.pb import rpc_pb2 as rpc

from .client import RANGE, ClusterClient, is_compacted
from .errors import ClusterUnavailable, RevisionGap, WatchCompacted


class Transaction(NamedTuple):
    """The events (mvccpb.Event) of one revision, in the order of their sub revisions."""

    revision: int
    events: list[Any]


class TransactionAssembler:
    """Groups the events of one watch into complete transactions.

    Args:
        last_revision: The revision of the last complete transaction.
        gapless: Whether the cluster's revisions must be consecutive. If true, a missing revision is an error.
        check_readable: A function that raises an error if the given revision has been compacted.
        on_repeat: A callback for the events that are skipped because their revision was received before.
    """

    def __init__(
        self,
        last_revision: int,
        gapless: bool,
        check_readable: Callable[[int], object] = lambda _: None,
        on_repeat: Callable[[list[Any]], object] = lambda _: None,
    ) -> None:
        self.last_revision = last_revision
        self.gapless = gapless
        self._check_readable = check_readable
        self._on_repeat = on_repeat
        self._partial: list[Any] = []
        self._is_checked = True  # The cluster itself checks the first response, and one check covers all fragments.
        self._is_behind = False

    @property
    def start_revision(self) -> int:
        return max(self.last_revision, 1)

    def accept_whole(self, response: rpc.WatchResponse) -> bool:
        """Accept ``response`` if it is exactly the next transaction of a watch that has caught up.

        If the result is False, the caller must pass the response to ``feed``.
        """
        events = response.events
        if not events or response.fragment or self._partial or self._is_behind:
            return False
        if not events[0].kv.mod_revision == events[-1].kv.mod_revision == self.last_revision + 1:
            return False
        self.last_revision += 1
        self._is_checked = False
        return True

    def feed(self, response: rpc.WatchResponse) -> Sequence[Transaction]:
        """Process a watch response, and return the new transactions that are now complete.

        Raises RevisionGap if a revision is missing, and passes on the errors of the callbacks.
        """
        if not response.events:
            return ()
        if self.accept_whole(response):
            return (Transaction(self.last_revision, list(response.events)),)
        if not self._is_checked:
            self._check_readable(self.last_revision)
        found = list(_by_revision(self._partial, response.events))
        self._is_checked, self._is_behind = response.fragment, response.header.revision > found[-1].revision
        self._partial = found.pop().events if response.fragment else []  # A fragment can end inside a revision.
        return [each for each in found if self._advance(each)]

    def _advance(self, transaction: Transaction) -> bool:
        if transaction.revision <= self.last_revision:
            self._on_repeat(transaction.events)
            return False
        if self.gapless and transaction.revision != self.last_revision + 1:
            raise RevisionGap(self.last_revision, transaction.revision)
        self.last_revision = transaction.revision
        return True


def raise_if_ended(source: ClusterClient, endpoint: str, response: rpc.WatchResponse) -> None:
    """Raise WatchCompacted or ClusterUnavailable if ``response`` ends the watch."""
    if response.compact_revision:
        raise WatchCompacted(response.compact_revision)
    if response.canceled:
        source.discard_tokens()  # etcd reports an expired token as a cancellation.
        raise ClusterUnavailable(f"{endpoint} canceled the watch: {response.cancel_reason or 'no reason given'}")


def check_readable(source: ClusterClient, endpoint: str, revision: int) -> None:
    """Raise ClusterUnavailable if ``endpoint`` has compacted ``revision``. The next watch reports the compaction."""
    # The read is linearizable, because a proxy can answer it from a cache or from another member than the watch.
    request = rpc.RangeRequest(key=b"\0", revision=revision, count_only=True)
    try:
        source.call(RANGE, request, bytes, endpoint=endpoint)
    except grpc.RpcError as error:
        if is_compacted(error):
            raise ClusterUnavailable("the revision history was compacted before the watch caught up") from None
        raise


def _by_revision(group: list[Any], events: Iterable[Any]) -> Iterator[Transaction]:
    """Group events by revision. ``group`` has the earlier events of an unfinished revision."""
    for event in events:
        if group and group[0].kv.mod_revision != event.kv.mod_revision:
            yield Transaction(group[0].kv.mod_revision, group)
            group = []
        group.append(event)
    if group:
        yield Transaction(group[0].kv.mod_revision, group)
