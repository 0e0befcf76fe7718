"""A reference model of etcd's key-value semantics, written to be obviously correct rather than fast.

The model depends only on the standard library. It follows docs/protocol/kv.md and not pyetcd's implementation, so read
the two together. Property tests compare the store with the model, and the simulation checks histories against the
model.

``Model.states[r]`` is the complete content after revision ``r``. Every write copies the entire content on purpose.
Requests and responses are plain dataclasses. A failed request raises ``Refused`` with etcd's error message.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import Union

MAX_TXN_OPS = 128

EMPTY_KEY = "etcdserver: key is not provided"
VALUE_PROVIDED = "etcdserver: value is provided"
LEASE_PROVIDED = "etcdserver: lease is provided"
KEY_NOT_FOUND = "etcdserver: key not found"
LEASE_NOT_FOUND = "etcdserver: requested lease not found"
TOO_MANY_OPS = "etcdserver: too many operations in txn request"
DUPLICATE_KEY = "etcdserver: duplicate key given in txn request"
INVALID_SORT = "etcdserver: invalid sort option"
COMPACTED = "etcdserver: mvcc: required revision has been compacted"
FUTURE_REVISION = "etcdserver: mvcc: required revision is a future revision"


class Refused(Exception):
    """The request was rejected and had no effect. ``text`` is the error message that the client receives."""

    def __init__(self, text: str) -> None:
        super().__init__(text)
        self.text = text


# -- values -----------------------------------------------------------------------------------------------------


@dataclass(frozen=True)
class KV:
    """A key with its value and metadata at one revision."""

    key: bytes
    create: int
    mod: int
    version: int
    value: bytes
    lease: int = 0


ABSENT = KV(b"", 0, 0, 0, b"")


@dataclass(frozen=True)
class Event:
    """A change of one key. For a delete, ``kv`` has only ``key`` and ``mod``.

    ``prev`` is the key's state before the revision.
    """

    deleted: bool
    kv: KV
    prev: KV | None


# -- requests, with the enum values of etcd's messages ------------------------------------------------------------


@dataclass(frozen=True)
class Range:
    key: bytes
    end: bytes = b""
    limit: int = 0
    revision: int = 0
    order: int = 0  # 0 none, 1 ascend, 2 descend
    target: int = 0  # 0 key, 1 version, 2 create, 3 mod, 4 value
    keys_only: bool = False
    count_only: bool = False
    min_mod: int = 0
    max_mod: int = 0
    min_create: int = 0
    max_create: int = 0


@dataclass(frozen=True)
class Put:
    key: bytes
    value: bytes = b""
    lease: int = 0
    prev_kv: bool = False
    ignore_value: bool = False
    ignore_lease: bool = False


@dataclass(frozen=True)
class DeleteRange:
    key: bytes
    end: bytes = b""
    prev_kv: bool = False


@dataclass(frozen=True)
class Compare:
    """A condition of a transaction.

    ``result`` is 0 for equal, 1 for greater, 2 for less, and 3 for not equal.
    ``target`` is 0 for version, 1 for create, 2 for mod, 3 for value, and 4 for lease.
    ``operand`` is None if the request's oneof does not match the target. None is treated as zero or as an empty value.
    """

    key: bytes
    end: bytes = b""
    target: int = 0
    result: int = 0
    operand: int | bytes | None = None


@dataclass(frozen=True)
class Txn:
    compare: tuple[Compare, ...] = ()
    success: tuple[Op, ...] = ()
    failure: tuple[Op, ...] = ()


Op = Union[Range, Put, DeleteRange, Txn, None]  # noqa: UP007  None is an empty RequestOp.


# -- responses: ``revision`` is the header's revision, or None for an empty header --------------------------------


@dataclass(frozen=True)
class RangeReply:
    kvs: tuple[KV, ...]
    count: int
    more: bool
    revision: int


@dataclass(frozen=True)
class PutReply:
    revision: int
    prev: KV | None = None


@dataclass(frozen=True)
class DeleteReply:
    deleted: int
    revision: int
    prevs: tuple[KV, ...] = ()


@dataclass(frozen=True)
class TxnReply:
    succeeded: bool
    responses: tuple[OpReply, ...]
    revision: int | None


OpReply = Union[RangeReply, PutReply, DeleteReply, TxnReply]  # noqa: UP007


# -- intervals ----------------------------------------------------------------------------------------------------


def in_range(key: bytes, start: bytes, end: bytes) -> bool:
    """Return whether ``key`` is in a request's range: a single key, [start, end), or all keys from ``start`` on."""
    if not end:
        return key == start
    return start <= key and (end == b"\0" or key < end)  # The end b"\0" means that there is no upper bound.


# -- the model ----------------------------------------------------------------------------------------------------


@dataclass
class Model:
    """etcd's entire key-value state: the content and the events of every revision, and the existing leases."""

    revision: int = 1
    compacted: int = -1
    states: dict[int, dict[bytes, KV]] = field(default_factory=lambda: {1: {}})
    events: dict[int, list[Event]] = field(default_factory=dict)
    leases: set[int] = field(default_factory=set)
    _pending: dict[bytes, KV] | None = None  # the content during a write transaction, and otherwise None
    _changes: list[Event] = field(default_factory=list)

    # -- reading

    def range(self, q: Range) -> RangeReply:
        if not q.key:
            raise Refused(EMPTY_KEY)
        if not (0 <= q.order <= 2 and 0 <= q.target <= 4):
            raise Refused(INVALID_SORT)
        return self._range(q)

    def _range(self, q: Range) -> RangeReply:
        current = self.revision + bool(self._changes)
        self._check_revision(q.revision, current)
        content = self._content(q.revision if q.revision > 0 else current)
        found = [content[key] for key in sorted(content) if in_range(key, q.key, q.end)]
        count = len(found)
        if q.count_only:
            return RangeReply((), count, False, current)
        kvs = _apply_limit(_sort(q, _filter(q, _fetch(q, found))), q.limit)
        more = len(kvs) < len(_filter(q, found))
        if q.keys_only:
            kvs = [replace(kv, value=b"", lease=kv.lease if q.target == 4 else 0) for kv in kvs]
        return RangeReply(tuple(kvs), count, more, current)

    def _check_revision(self, revision: int, current: int) -> None:
        if revision > current:
            raise Refused(FUTURE_REVISION)
        if 0 < revision < self.compacted:
            raise Refused(COMPACTED)

    def _content(self, revision: int) -> dict[bytes, KV]:
        if self._changes and revision == self.revision + 1:
            assert self._pending is not None
            return self._pending
        return self.states[revision]

    def changes(self, start: int, end: int) -> list[tuple[int, list[Event]]]:
        """Return the events of revisions ``start`` to ``end - 1``, as a watcher would receive them.

        ``prev`` is None if the preceding revision has been compacted.
        """
        if start < self.compacted:
            raise Refused(COMPACTED)
        return [
            (r, [e if r - 1 >= self.compacted else replace(e, prev=None) for e in self.events[r]])
            for r in range(max(start, 2), min(end, self.revision + 1))
            if r in self.events
        ]

    # -- writing

    def put(self, r: Put) -> PutReply:
        _check_op(r, 0)
        self._check_put(r)
        self._begin_write()
        response = self._put(r)
        self._commit_write()
        return response

    def delete_range(self, r: DeleteRange) -> DeleteReply:
        _check_op(r, 0)
        self._begin_write()
        response = self._delete_range(r)
        self._commit_write()
        return response

    def txn(self, r: Txn, max_ops: int = MAX_TXN_OPS) -> TxnReply:
        """Validate the request and evaluate all conditions before executing, so that no transaction fails partway."""
        _check_txn(r, max_ops)
        _check_keys(r.success)
        _check_keys(r.failure)
        path = self._compare(r)
        self._check_branch(r, list(path))
        self._begin_write()
        response = self._execute(r, list(path))
        self._commit_write()
        return replace(response, revision=self.revision)

    def _begin_write(self) -> None:
        self._pending = dict(self.states[self.revision])
        self._changes = []

    def _commit_write(self) -> None:
        assert self._pending is not None
        if self._changes:
            self.revision += 1
            self.states[self.revision] = self._pending
            self.events[self.revision] = self._changes
        self._pending, self._changes = None, []

    def _check_put(self, r: Put) -> None:
        """Run the checks that depend on the state, before anything is written."""
        if r.lease and r.lease not in self.leases:
            raise Refused(LEASE_NOT_FOUND)
        if (r.ignore_value or r.ignore_lease) and r.key not in self.states[self.revision]:
            raise Refused(KEY_NOT_FOUND)

    def _put(self, r: Put) -> PutReply:
        assert self._pending is not None
        main, old = self.revision + 1, self._pending.get(r.key)
        value = old.value if r.ignore_value and old else r.value
        lease = old.lease if r.ignore_lease and old else r.lease
        new = KV(r.key, old.create if old else main, main, old.version + 1 if old else 1, value, lease)
        self._pending[r.key] = new
        self._changes.append(Event(False, new, self.states[self.revision].get(r.key)))
        return PutReply(main, old if r.prev_kv else None)

    def _delete_range(self, r: DeleteRange) -> DeleteReply:
        assert self._pending is not None
        main = self.revision + 1
        old = [self._pending[key] for key in sorted(self._pending) if in_range(key, r.key, r.end)]
        for kv in old:
            del self._pending[kv.key]
            before = self.states[self.revision].get(kv.key)
            self._changes.append(Event(True, KV(kv.key, 0, main, 0, b""), before))
        return DeleteReply(len(old), main if self._changes else self.revision, tuple(old) if r.prev_kv else ())

    def batch(self, ops: tuple[Put | DeleteRange | Range, ...]) -> list[OpReply]:
        """Run operations in one revision. Only the revisions of ranges are validated."""
        self._begin_write()
        responses = [self._execute_one(op) for op in ops]
        self._commit_write()
        return responses

    def _execute_one(self, op: Put | DeleteRange | Range) -> OpReply:
        if isinstance(op, Range):
            return self._range(op)
        return self._put(op) if isinstance(op, Put) else self._delete_range(op)

    # -- transactions

    def _compare(self, r: Txn) -> list[bool]:
        """Return the branch that each transaction takes, depth first. All conditions see the initial state."""
        succeeded = all(self._holds(c) for c in r.compare)
        path = [succeeded]
        for op in r.success if succeeded else r.failure:
            if isinstance(op, Txn):
                path += self._compare(op)
        return path

    def _holds(self, c: Compare) -> bool:
        content = self.states[self.revision]
        found = [kv for key, kv in content.items() if in_range(key, c.key, c.end)]
        if not found:
            return c.target != 3 and _compares(c, ABSENT)
        return all(_compares(c, kv) for kv in found)

    def _check_branch(self, r: Txn, path: list[bool]) -> None:
        for op in r.success if path.pop(0) else r.failure:
            if isinstance(op, Range) and op.revision:
                if op.revision > self.revision:
                    raise Refused(FUTURE_REVISION)
                if op.revision < self.compacted:
                    raise Refused(COMPACTED)
            elif isinstance(op, Put):
                self._check_put(op)
            elif isinstance(op, Txn):
                self._check_branch(op, path)

    def _execute(self, r: Txn, path: list[bool]) -> TxnReply:
        succeeded = path.pop(0)
        responses: list[OpReply] = []
        for op in r.success if succeeded else r.failure:
            if isinstance(op, Txn):
                responses.append(self._execute(op, path))
            elif op is not None:
                responses.append(self._execute_one(op))
        return TxnReply(succeeded, tuple(responses), None)

    # -- compaction, leases, history

    def compact(self, revision: int) -> None:
        if revision <= self.compacted:
            raise Refused(COMPACTED)
        if revision > self.revision:
            raise Refused(FUTURE_REVISION)
        self.compacted = revision
        for old in [r for r in self.states if r < revision]:
            del self.states[old]
        for old in [r for r in self.events if r < revision]:
            del self.events[old]

    def grant(self, lease: int) -> None:
        """Create a lease."""
        self.leases.add(lease)

    def revoke(self, lease: int) -> int:
        """Delete a lease and its keys in one revision, and return the number of deleted keys."""
        if lease not in self.leases:
            raise Refused(LEASE_NOT_FOUND)
        self.leases.remove(lease)
        keys = sorted(kv.key for kv in self.states[self.revision].values() if kv.lease == lease)
        self._begin_write()
        for key in keys:
            self._delete_range(DeleteRange(key))
        self._commit_write()
        return len(keys)


# -- stages of a Range --------------------------------------------------------------------------------------------


def _has_explicit_order(q: Range) -> bool:
    return q.order != 0 and not (q.target == 0 and q.order == 1)


def _has_filter(q: Range) -> bool:
    return bool(q.min_mod or q.max_mod or q.min_create or q.max_create)


def _fetch(q: Range, kvs: list[KV]) -> list[KV]:
    """Without a filter or an explicit order, etcd reads limit + 1 keys and sorts only those keys."""
    if q.limit > 0 and not _has_explicit_order(q) and not _has_filter(q):
        return kvs[: q.limit + 1]
    return kvs


def _filter(q: Range, kvs: list[KV]) -> list[KV]:
    kvs = [kv for kv in kvs if not q.max_mod or kv.mod <= q.max_mod]
    kvs = [kv for kv in kvs if not q.min_mod or kv.mod >= q.min_mod]
    kvs = [kv for kv in kvs if not q.max_create or kv.create <= q.max_create]
    return [kv for kv in kvs if not q.min_create or kv.create >= q.min_create]


def _sort(q: Range, kvs: list[KV]) -> list[KV]:
    """Sort the keys. A target other than KEY causes sorting even if the order is NONE.

    Ties stay in key order, even in a descending sort. etcd does that only for up to twelve entries, because Go's sort
    is not stable.
    """
    names = ("key", "version", "create", "mod", "value")
    return sorted(kvs, key=lambda kv: getattr(kv, names[q.target]), reverse=q.order == 2)


def _apply_limit(kvs: list[KV], limit: int) -> list[KV]:
    return kvs[:limit] if limit > 0 else kvs


# -- validation of a Txn ------------------------------------------------------------------------------------------


def _compares(c: Compare, kv: KV) -> bool:
    if c.target == 3:
        expected: int | bytes = c.operand if isinstance(c.operand, bytes) else b""
        actual: int | bytes = kv.value
    elif 0 <= c.target <= 4:
        expected = c.operand if isinstance(c.operand, int) else 0
        actual = (kv.version, kv.create, kv.mod, 0, kv.lease)[c.target]
    else:
        expected = actual = 0
    outcome = (actual > expected) - (actual < expected)  # type: ignore[operator]
    return {0: outcome == 0, 1: outcome > 0, 2: outcome < 0, 3: outcome != 0}.get(c.result, True)


def _check_txn(r: Txn, budget: int) -> None:
    ops = max(len(r.compare), len(r.success), len(r.failure))
    if ops > budget:
        raise Refused(TOO_MANY_OPS)
    if any(not c.key for c in r.compare):
        raise Refused(EMPTY_KEY)
    for op in (*r.success, *r.failure):
        _check_op(op, budget - ops)


def _check_op(op: Op, budget: int) -> None:
    """Run the checks of an operation that do not depend on the state."""
    if op is None:
        raise Refused(KEY_NOT_FOUND)
    if isinstance(op, Txn):
        return _check_txn(op, budget)
    if not op.key:
        raise Refused(EMPTY_KEY)
    if isinstance(op, Put):
        if op.ignore_value and op.value:
            raise Refused(VALUE_PROVIDED)
        if op.ignore_lease and op.lease:
            raise Refused(LEASE_PROVIDED)
    elif isinstance(op, Range) and not (0 <= op.order <= 2 and 0 <= op.target <= 4):
        raise Refused(INVALID_SORT)
    return None


def _check_keys(ops: tuple[Op, ...]) -> tuple[set[bytes], list[tuple[bytes, bytes]]]:
    """Reject duplicate keys. Return the keys that are put and the ranges that are deleted, including nested ones.

    etcd has two quirks. A delete in a nested transaction conflicts only with the puts of later siblings and of this
    level. A from-key delete (end b"\\0") is treated as the literal range [key, b"\\0"), which is empty.
    """
    dels = [(op.key, op.end) for op in ops if isinstance(op, DeleteRange)]
    puts: set[bytes] = set()

    def add(key: bytes, exempt: set[bytes]) -> None:
        if (key in puts and key not in exempt) or any(_literally_inside(key, *d) for d in dels):
            raise Refused(DUPLICATE_KEY)
        puts.add(key)

    for op in ops:
        if isinstance(op, Txn):
            puts_then, dels_then = _check_keys(op.success)
            puts_else, dels_else = _check_keys(op.failure)
            for key in puts_then:
                add(key, set())
            for key in puts_else:
                add(key, puts_then)
            dels += dels_then + dels_else
    for op in ops:
        if isinstance(op, Put):
            add(op.key, set())
    return puts, dels


def _literally_inside(key: bytes, start: bytes, end: bytes) -> bool:
    return start <= key < end if end else key == start
