"""Reassemble watch responses into complete transactions, in revision order."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple

from pyetcd.pb import rpc_pb2 as rpc

from .errors import Diverged


class Transaction(NamedTuple):
    """The events (mvccpb.Event) of one revision, in the order of their sub revisions."""

    revision: int
    events: list[Any]


class TransactionAssembler:
    """Groups watch events into complete transactions.

    Attributes:
        last_revision: The revision of the last complete transaction. Events at or below this revision are ignored as
            duplicates.
        gapless: Whether the cluster's revisions must be consecutive. If true, a missing revision is an error.
    """

    def __init__(self, last_revision: int, gapless: bool) -> None:
        self.last_revision = last_revision
        self.gapless = gapless
        self._fragments: list[Any] = []

    def feed(self, response: rpc.WatchResponse) -> Iterator[Transaction]:
        """Process a watch response, and yield the new transactions that are now complete.

        If this object requires consecutive revisions (``self.gapless``), a skipped revision raises Diverged.
        """
        events = [*self._fragments, *response.events]
        if response.fragment:  # a fragment may end in the middle of a revision
            self._fragments = events
            return
        self._fragments = []
        for transaction in _by_revision(events):
            if transaction.revision > self.last_revision:
                self._check(transaction.revision)
                self.last_revision = transaction.revision
                yield transaction

    def _check(self, revision: int) -> None:
        if self.gapless and revision != self.last_revision + 1:
            raise Diverged(
                f"the watch on the source skipped from revision {self.last_revision} to {revision}, so changes are "
                "missing"
            )


def _by_revision(events: list[Any]) -> Iterator[Transaction]:
    group: list[Any] = []
    for event in events:
        if group and group[0].kv.mod_revision != event.kv.mod_revision:
            yield Transaction(group[0].kv.mod_revision, group)
            group = []
        group.append(event)
    if group:
        yield Transaction(group[0].kv.mod_revision, group)
