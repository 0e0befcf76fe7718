"""The store matches the reference model for any sequence of requests, reloads, crashes and partial compactions."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import islice
from typing import Any

import hypothesis.strategies as st
import pytest
from hypothesis import settings
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule

from pyetcd.errors import Compacted, FutureRevision
from pyetcd.state.mvcc import HashResult, MemoryBackend, RangeResult, RangeStreamCursor, Rope, Store
from pyetcd.state.mvcc.value_cache import UNLIMITED, ValueCache
from tests.examples import examples
from tests.model import COMPACTED, DeleteRange, Model, Put, Range, RangeReply, Refused
from tests.state.mvcc.helpers import SlowHash, answer, event, kv, query, written_event
from tests.state.mvcc.tight_cache import MARGINS, tight_limit
from tests.state.small_slices import STORE_SIZES, small_slices

ERRORS = {Compacted: COMPACTED, FutureRevision: "etcdserver: mvcc: required revision is a future revision"}

letters = [b"a", b"aa", b"ab", b"b", b"ba", b"c", b"c\x00", b"d", b"e\xff", b"f", b"\xff", b"k" * 130]
keys = st.sampled_from(letters)
ends = st.one_of(st.just(b""), st.just(b"\0"), keys)
values = st.one_of(st.sampled_from([b"", b"v", b"w"]), st.binary(max_size=200))
leases = st.sampled_from([0, 0, 1, 7, -3])
ranges = st.builds(
    Range,
    key=keys,
    end=ends,
    limit=st.integers(-1, 6),
    revision=st.one_of(st.just(0), st.integers(-1, 40)),
    order=st.integers(0, 2),
    target=st.integers(0, 4),
    keys_only=st.booleans(),
    count_only=st.integers(0, 5).map(lambda n: n == 0),
    min_mod=st.sampled_from([0, 0, 0, 3, 8]),
    max_mod=st.sampled_from([0, 0, 0, 3, 8, 20]),
    min_create=st.sampled_from([0, 0, 0, 3, 8]),
    max_create=st.sampled_from([0, 0, 0, 3, 8, 20]),
)
now_or_then = st.one_of(st.just(0), st.integers(0, 40))
plain_ranges = st.builds(Range, key=keys, end=ends, limit=st.sampled_from([0, 0, 1, 3, 6, 15]), revision=now_or_then)
puts = st.builds(Put, key=keys, value=values, lease=leases)
deletes = st.builds(DeleteRange, key=keys, end=ends)


class Twins(RuleBasedStateMachine):
    def __init__(self) -> None:
        super().__init__()
        self.small = small_slices(STORE_SIZES)
        self.small.__enter__()
        self.backend = MemoryBackend(crashable=True)
        self.store = Store(self.backend)
        self.model = Model()
        self.hashes = SlowHash()
        self.ropes: list[tuple[Rope, bytes]] = []
        self.cursors: list[tuple[RangeStreamCursor, list[object]]] = []
        self.running: list[tuple[Iterator[Any], Callable[[Any], object]]] = []

    @initialize(limit=st.sampled_from([0, 100, 400, 4000, UNLIMITED]))
    def limit_cache(self, limit: int) -> None:
        self.store.values = ValueCache(limit)

    def teardown(self) -> None:
        while self.running:
            self.go_on(0, 1000)
        self.small.__exit__(None, None, None)

    # -- writing

    @rule(key=keys, value=values, lease=leases)
    def put(self, key: bytes, value: bytes, lease: int) -> None:
        self.model.batch((Put(key, value, lease),))
        self.written([self.store.put(key, value, lease)])

    @rule(more=st.lists(st.tuples(keys, values), min_size=5, max_size=25))
    def fill(self, more: list[tuple[bytes, bytes]]) -> None:
        for n, (key, value) in enumerate(more):
            self.put(key + bytes([n]), value, 0)

    @rule(key=keys, end=ends)
    def delete_range(self, key: bytes, end: bytes) -> None:
        self.model.batch((DeleteRange(key, end),))
        changes = self.store.delete_range(key, end)
        if changes:
            self.written(changes)

    @rule(ops=st.lists(st.one_of(puts, deletes, ranges), max_size=6))
    def txn(self, ops: list[Put | DeleteRange | Range]) -> None:
        txn = self.store.begin()
        done: list[Put | DeleteRange | Range] = []
        answers = []
        for op in ops:
            if isinstance(op, Put):
                txn.put(op.key, op.value, op.lease)
            elif isinstance(op, DeleteRange):
                txn.delete_range(op.key, op.end)
            else:
                try:
                    answers.append(answer(txn.range(query(op))))
                except (Compacted, FutureRevision) as error:
                    with pytest.raises(Refused, match=ERRORS[type(error)]):
                        self.in_txn(done, op)
                    continue
            done.append(op)
        expected = self.model.batch(tuple(done))
        assert answers == [a for a in expected if isinstance(a, RangeReply)]
        changes = txn.end()
        assert txn.revision == self.model.revision
        if changes:
            self.written(changes)

    def in_txn(self, done: list[Put | DeleteRange | Range], op: Range) -> None:
        """Run a range on a copy of the model after the earlier operations of the transaction."""
        from copy import deepcopy

        deepcopy(self.model).batch((*done, op))

    def written(self, changes: list[object]) -> None:
        self.backend.commit()
        main = self.model.revision
        assert self.store.revision == main
        assert [written_event(self.store, c) for c in changes] == self.model.events[main]
        self.hashes.write(main, changes)

    # -- reading

    @rule(q=ranges)
    def range(self, q: Range) -> None:
        self.same_range(q)

    @rule(q=plain_ranges)
    def plain_range(self, q: Range) -> None:
        self.same_range(q)

    @rule(q=st.one_of(ranges, plain_ranges))
    def begin_range(self, q: Range) -> None:
        """Run the first time slice of a range now. Later rules run the remaining slices."""
        try:
            expected = self.model.range(q)
        except Refused:
            return

        def check(result: RangeResult) -> None:
            assert answer(result) == expected

        self.begin(self.store.range_steps(query(q)), check)

    @precondition(lambda self: self.model.revision > 5)
    @rule(back=st.integers(1, 5), limit=st.integers(0, 4), keys_only=st.booleans())
    def begin_page(self, back: int, limit: int, keys_only: bool) -> None:
        """Start a request like that of a client that reads all keys page by page."""
        self.begin_range(Range(b"a", b"\0", limit, self.model.revision - back, keys_only=keys_only))

    def begin(self, steps: Iterator[Any], check: Callable[[Any], object]) -> None:
        self.running.append((steps, check))
        self.go_on(len(self.running) - 1, 1)

    @precondition(lambda self: self.running)
    @rule(at=st.integers(0, 5), slices=st.integers(1, 4))
    def go_on(self, at: int, slices: int) -> None:
        """Run more time slices of a started read.

        The result must reflect the store at the time when the read started.
        """
        steps, check = self.running[at % len(self.running)]
        result = next((r for r in islice(steps, slices) if r is not None), None)
        if result is not None:
            del self.running[at % len(self.running)]
            check(result)

    def same_range(self, q: Range) -> None:
        try:
            expected = self.model.range(q)
        except Refused as refused:
            with pytest.raises(tuple(ERRORS)) as caught:
                self.store.range(query(q))
            assert ERRORS[caught.type] == refused.text
            return
        assert answer(self.store.range(query(q))) == expected

    @rule(offset=st.integers(-1, 6), end=st.integers(0, 50), limit=st.integers(1, 5))
    def history(self, offset: int, end: int, limit: int) -> None:
        start = max(self.model.compacted, 0) + offset
        try:
            expected = self.model.changes(start, end)[:limit]
        except Refused:
            with pytest.raises(Compacted):
                self.store.changes(start, end, limit)
            return
        found = self.store.changes(start, end, limit)
        assert [(r, [event(c) for c in changes]) for r, changes in found] == expected

    # -- long-running reads

    @rule(start=st.sampled_from([b"a", b"aa"]))
    def pin_everything(self, start: bytes) -> None:
        self.pin(Range(start, b"\0"))

    @rule(q=plain_ranges)
    def pin(self, q: Range) -> None:
        try:
            rope = self.store.range(query(q)).kvs
        except (Compacted, FutureRevision):
            return
        self.ropes.append((rope, rope.join()))

    @rule(q=plain_ranges, keys_only=st.booleans())
    def open_cursor(self, q: Range, keys_only: bool) -> None:
        whole = Range(q.key, q.end, 0, q.revision, keys_only=keys_only)
        try:
            expected = self.model.range(whole)
        except Refused:
            return
        cursor = self.store.stream(query(whole))
        self.cursors.append((cursor, list(expected.kvs)))

    @precondition(lambda self: self.cursors)
    @rule(at=st.integers(0, 5), limit=st.integers(-1, 5))
    def advance_cursor(self, at: int, limit: int) -> None:
        cursor, left = self.cursors[at % len(self.cursors)]
        if cursor.revision < self.model.compacted:
            with pytest.raises(Compacted):
                cursor.next(limit)
            return
        entries, more = cursor.next(limit)
        n = limit if limit > 0 else len(left)
        assert [kv(entry) for entry in entries] == left[:n]
        del left[:n]
        assert more == bool(left) and cursor.remaining() == len(left)

    # -- compaction and restarts

    @rule(back=st.integers(-1, 8), steps=st.integers(0, 4))
    def compact(self, back: int, steps: int) -> None:
        revision = self.model.revision - back
        try:
            self.model.compact(revision)
        except Refused as refused:
            with pytest.raises(tuple(ERRORS)) as caught:
                self.store.compact(revision)
            assert ERRORS[caught.type] == refused.text
            return
        self.store.compact(revision)
        self.backend.commit()
        self.hashes.compact(revision)
        self.step(steps)

    @precondition(lambda self: self.store.compaction is not None)
    @rule(steps=st.integers(1, 6))
    def step(self, steps: int) -> None:
        for _ in range(steps):
            if self.store.compaction is not None:
                self.store.compaction.step(3)
                self.backend.commit()

    @precondition(lambda self: self.store.compaction is not None)
    @rule(steps=st.integers(0, 3), lost=st.integers(0, 3))
    def crash_in_compaction(self, steps: int, lost: int) -> None:
        """Simulate a crash that loses the last compaction batches.

        The compaction then resumes with the remaining rows.
        """
        self.backend.flush()
        self.step(steps)
        self.backend.crash(max(0, self.backend.unflushed - lost))
        self.reload()

    @rule(margin=st.sampled_from(MARGINS))
    def reload_with_a_cache_that_barely_fits(self, margin):
        self.store.values = ValueCache(tight_limit(self.backend, margin))
        self.reload()

    @rule()
    def reload(self) -> None:
        self.store = Store(self.backend, ValueCache(self.store.values.limit))
        self.store.load()
        self.backend.commit()
        self.cursors.clear()
        self.running.clear()

    @rule(back=st.integers(-1, 10), zero=st.booleans())
    def hash_kv(self, back: int, zero: bool) -> None:
        store, model = self.store, self.model
        revision = 0 if zero else model.revision - back
        if store.hashes.find(revision) is not None:
            return
        if 0 < revision < model.compacted or revision > model.revision:
            with pytest.raises((Compacted, FutureRevision)):
                store.hash_kv(revision)
            return
        self.hash_check(revision)(store.hash_kv(revision))

    @rule(back=st.integers(0, 10))
    def begin_hash(self, back: int) -> None:
        """Run the first time slice of a hash now. Later rules run the remaining slices."""
        revision = self.model.revision - back
        if revision >= max(self.model.compacted, 1) and self.store.hashes.find(revision) is None:
            self.begin(self.store.hash_kv_steps(revision), self.hash_check(revision))

    def hash_check(self, revision: int) -> Callable[[HashResult], None]:
        """Return a function that compares a result with the model's current HashKV."""
        at, compacted = revision or self.model.revision, self.model.compacted
        alive = any(not entry[2] for entry in self.hashes.newest(at).values())
        known = alive or self.store.compaction is None
        expected = 1084519789 if at < 0 else self.hashes.hash(at, compacted) if known else None

        def check(result: HashResult) -> None:
            assert (result.compact_revision, result.hash_revision) == (compacted, at)
            assert expected is None or result.hash == expected

        return check

    # -- invariants

    @invariant()
    def agree(self) -> None:
        assert self.store.revision == self.model.revision
        assert self.store.compact_revision == self.model.compacted
        self.store.check()
        for rope, expected in self.ropes:
            assert rope.join() == expected
        newest = self.model.states[self.model.revision]
        current = [kv(self.store.with_value(entry)) for _, entry, _ in self.store.live.items()]
        assert current == [newest[key] for key in sorted(newest)]


TestTwins = Twins.TestCase
TestTwins.settings = settings(max_examples=examples(120), stateful_step_count=40, deadline=None)
