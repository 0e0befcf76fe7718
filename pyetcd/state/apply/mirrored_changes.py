"""Applies the transactions, leases, users and roles that are replicated from another cluster.

These changes bypass the alarm, quota and permission checks, because the other cluster has already accepted the changes.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import partial
from operator import attrgetter
from typing import Final

from pyetcd.pb.kv_pb2 import Event
from pyetcd.pb.mirror_pb2 import MirrorRequest
from pyetcd.state.apply import large_requests
from pyetcd.state.apply.kv import KVApplier
from pyetcd.state.apply.result import ApplyResult, SlicedWork
from pyetcd.state.auth.store import AuthStore
from pyetcd.state.mvcc.incremental_write import RevisionDraft, free_tree
from pyetcd.state.mvcc.mirrored_transactions import replay_revision, replay_steps
from pyetcd.state.mvcc.range_types import Change

PROVISIONAL_TTL: Final = 60
"""The TTL in seconds for a lease that a replicated event mentions before the lease itself has been replicated.

The real TTL replaces this value when the migration next polls the other cluster's leases.
"""


class MirrorApplier:
    """Applies MirrorRequest entries (mirror.proto), which carry changes replicated from another cluster."""

    def __init__(self, applier: KVApplier, auth: AuthStore) -> None:
        self.store = applier.store
        self.lessor = applier.lessor
        self.applier = applier
        self.auth = auth

    def apply(self, r: MirrorRequest, now: float) -> ApplyResult | SlicedWork:
        """Apply a MirrorRequest, which carries changes from another cluster (the source).

        The request can contain leases, users, roles and one transaction. The transaction is skipped if this store has
        already reached the transaction's revision, ``r.revision``.

        The result's ``body`` lists the keys for which this store has diverged from the source, one key per line, in
        hexadecimal. A key has diverged if a put stores a different KeyValue than in the source, or if a delete does not
        find the key.
        """
        for lease in r.leases:
            self.lessor.mirror(lease.ID, lease.TTL, now)
        changes: list[Change] = []
        diverged: list[bytes] = []
        if r.revision > self.store.revision:
            keys = map(attrgetter("kv.key"), r.events)  # mypyc would evaluate a generator expression at once.
            if not large_requests.fits_one_step(self.store, len(r.events), keys):
                return SlicedWork(partial(self._apply_steps, r, now))
            changes, diverged = replay_revision(self.store, r.revision, r.events)
            self._attach(r.events, now)
        return self._finish(r, changes, diverged)

    def _apply_steps(self, r: MirrorRequest, now: float, work: SlicedWork) -> Iterator[ApplyResult | None]:
        """Apply a large transaction that was replicated from the source cluster.

        This generator yields periodically so that other requests can run.
        """
        draft = RevisionDraft(self.store)
        changes: list[Change] = []
        diverged: list[bytes] = []
        yield from large_requests.with_backpressure(
            draft, replay_steps(draft.store, r.revision, r.events, changes, diverged)
        )
        for at in range(0, len(r.events), large_requests.KEYS_PER_SLICE):
            self._attach(r.events[at : at + large_requests.KEYS_PER_SLICE], now)
            yield None
        work.cleanup += (free_tree(draft.publish()), large_requests.free_list(changes))
        yield self._finish(r, changes, diverged)

    def _finish(self, r: MirrorRequest, changes: list[Change], diverged: list[bytes]) -> ApplyResult:
        for lease_id in r.ended_leases:
            if lease_id in self.lessor and not self.lessor.keys(lease_id):
                self.lessor.revoke(lease_id)
        if r.HasField("auth"):
            self.auth.replace(r.auth)
        return ApplyResult(self.store.revision, b"\n".join(key.hex().encode() for key in diverged), changes)

    def _attach(self, events: Iterable[Event], now: float) -> None:
        for event in events:
            lease = event.kv.lease  # 0 in a delete
            if lease and lease not in self.lessor:
                self.lessor.mirror(lease, PROVISIONAL_TTL, now)
            self.applier.attach(event.kv.key, lease)
