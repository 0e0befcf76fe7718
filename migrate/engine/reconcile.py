"""Make the destination's keys match the origin's keys, when replicating transactions is not enough."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import zip_longest
from typing import NamedTuple, Protocol

from pyetcd.pb import kv_pb2 as kvpb
from pyetcd.pb import rpc_pb2 as rpc

from .cluster_relation import Pair
from .lock_queues import LeasedKeys, group_queues, parent
from .operations import MAX_BYTES, delete, operation_key, put
from .target_writer import TargetWriter

STEP_KEYS = 1000


class Queued(NamedTuple):
    """The create revisions of a key whose order matters. ``actual`` is 0 if the key must be created."""

    wanted: int
    actual: int


class Decisions(Protocol):
    """What a comparison needs to know about a key, besides its two states."""

    def read(self, key: bytes) -> kvpb.KeyValue | None:
        """Return the origin's key at the revision of the comparison."""

    def should_keep(self, pair: Pair) -> bool:
        """Return whether a key that differs must stay as it is."""

    def is_foreign(self, actual: kvpb.KeyValue) -> bool:
        """Return whether a value may be another client's, and must be saved before it is replaced."""

    def should_rewrite(self, wanted: kvpb.KeyValue, actual: kvpb.KeyValue) -> bool:
        """Return whether an equal key needs a higher mod revision."""

    def should_recreate(self, wanted: kvpb.KeyValue, actual: kvpb.KeyValue) -> bool:
        """Return whether a key needs a higher create revision."""

    def may_reorder(self, wanted: kvpb.KeyValue) -> bool:
        """Return whether an existing key may be deleted and created again to restore the order."""


class Reconciliation:
    """Writes the differences of one comparison.

    ``on_progress`` is called between writes, with the numbers of bytes and keys since the last call.

    Attributes:
        leased: The compared keys that have a lease in the origin.
        kept: The keys for which ``should_keep`` was true.
    """

    def __init__(self, writer: TargetWriter, decisions: Decisions, on_progress: Callable[[int, int], object]) -> None:
        self.leased = LeasedKeys()
        self.kept: set[bytes] = set()
        self._writer = writer
        self._decisions = decisions
        self._on_progress = on_progress
        self._queued: dict[bytes, Queued] = {}
        self._sessions: set[tuple[bytes, int]] = set()
        self._replaced: list[kvpb.KeyValue] = []
        self._deletes: list[rpc.RequestOp] = []
        self._puts: list[rpc.RequestOp] = []
        self._updated = b""  # One of the keys in ``_puts`` that exists.
        self._bytes = self._keys = 0

    def run(self, pairs: Iterable[Pair]) -> None:
        for pair in pairs:
            self._compare(pair)
            self._count(len(pair[0]) if pair[1] is None else pair[1].ByteSize())
        self.flush()
        self._create_in_order()

    def _compare(self, pair: Pair) -> None:
        key, wanted, actual = pair
        was_queued = self._queued.pop(key, None) is not None  # A key is compared again if it changes during the scan.
        self.leased.update(key, wanted)
        is_ordered = wanted is not None and wanted.lease != 0 and (self._note_leased(wanted) or was_queued)
        is_equal = _contents(wanted) == _contents(actual)
        if is_equal:
            self._writer.ownership.foreign_keys.discard(key)
        elif self._decisions.should_keep(pair):
            self.kept.add(key)
            return
        elif actual is not None and self._decisions.is_foreign(actual):
            self._replaced.append(actual)
            self._bytes += actual.ByteSize()
        if actual is not None and (wanted is None or self._decisions.should_recreate(wanted, actual)):
            self._deletes.append(delete(key))
            actual = None
        if wanted is None:
            return
        if is_ordered and (actual is None or self._decisions.may_reorder(wanted)):
            self._queued[key] = Queued(wanted.create_revision, 0 if actual is None else actual.create_revision)
        if actual is None and is_ordered:
            return
        if actual is None or not is_equal or self._decisions.should_rewrite(wanted, actual):
            self._puts.append(put(key, wanted.value, wanted.lease))
            self._updated = self._updated if actual is None else key

    def _note_leased(self, kv: kvpb.KeyValue) -> bool:
        """Return whether the key's creation order must be kept.

        A custom lock can use any names, but it has one key for each session. Ordering the other keys of a lease, such
        as Kubernetes Events, would only cost one transaction each.
        """
        session = parent(kv.key), kv.lease
        is_first = session not in self._sessions
        self._sessions.add(session)
        self._writer.leases.owned.add(kv.lease)
        return is_first or kv.key in self.leased.candidates

    def _create_in_order(self) -> None:
        tails = [self._out_of_order(queue) for queue in group_queues(self._queued)]
        for key in (key for tail in tails for key in reversed(tail) if self._queued[key].actual):
            self._deletes.append(delete(key))
            self._count(len(key))
        for keys in zip_longest(*tails):  # Different queues can share a revision.
            for kv in filter(None, map(self._decisions.read, filter(None, keys))):
                self._puts.append(put(kv.key, kv.value, kv.lease))
                self._count(kv.ByteSize())
            self.flush()

    def _out_of_order(self, queue: list[bytes]) -> list[bytes]:
        """Return a queue in the origin's order, beginning at the first key that is missing or misplaced."""
        queue.sort(key=self._queued.__getitem__)
        previous = Queued(0, 0)
        for index, key in enumerate(queue):
            current = self._queued[key]
            if not current.actual or (current.actual <= previous.actual and current.wanted > previous.wanted):
                return queue[index:]
            previous = current
        return []

    def _count(self, size: int) -> None:
        self._bytes += size
        self._keys += 1
        if self._bytes >= MAX_BYTES or self._keys >= STEP_KEYS:
            self.flush()

    def flush(self) -> None:
        self._writer.ownership.replaced.save(self._replaced)
        self._replaced = []
        self._writer.write(self._deletes, operation_key(self._deletes[0]) if self._deletes else b"")
        self._writer.write(self._puts, self._updated)
        self._updated = b""
        self._on_progress(self._bytes, self._keys)
        self._deletes, self._puts, self._bytes, self._keys = [], [], 0, 0


def _contents(kv: kvpb.KeyValue | None) -> tuple[bytes, int] | None:
    return None if kv is None else (kv.value, kv.lease)
