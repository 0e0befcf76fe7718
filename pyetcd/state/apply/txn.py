"""Executes transactions (docs/protocol/kv.md#txn).

A transaction has a list of conditions (compares). If all compares are true, the operations of the success branch run in
order. Otherwise, the operations of the failure branch run in order.

All compares see the state before the transaction.

As in etcd, a transaction runs in three steps:

1. Choose the branch of the transaction and of each nested transaction.
2. Check every operation in the chosen branches for errors.
3. Execute the operations. This step cannot reject the request, so a rejected transaction has no effect.
"""

from __future__ import annotations

from collections.abc import Generator, Iterator, Sequence
from itertools import chain
from typing import Any, Final

from pyetcd.errors import Compacted, EtcdError, FutureRevision
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.varint import varint
from pyetcd.state.apply.bulk_put import plain_puts, put_all
from pyetcd.state.apply.compare_and_put import CompareAndPut
from pyetcd.state.apply.kv import KVApplier, range_tail, reads_previous, resolve_ignored, split_key_values, to_query
from pyetcd.state.apply.operation_counters import OperationCounters
from pyetcd.state.apply.requests import Put, Txn
from pyetcd.state.apply.result import ApplyResult, LargeApplyResult
from pyetcd.state.mvcc import key_value_codec
from pyetcd.state.mvcc.range import range_cost, value_cost
from pyetcd.state.mvcc.range_types import Change, Query, RangeResult
from pyetcd.state.mvcc.response_chunks import Rope, is_pause
from pyetcd.state.mvcc.store import Store, WriteTxn

VERSION: Final = 0
CREATE: Final = 1
MOD: Final = 2
VALUE: Final = 3
LEASE: Final = 4
EQUAL: Final = 0
GREATER: Final = 1
LESS: Final = 2
NOT_EQUAL: Final = 3

_TARGET_FIELDS: Final = {
    VERSION: "version",
    CREATE: "create_revision",
    MOD: "mod_revision",
    VALUE: "value",
    LEASE: "lease",
}
_READERS: Final = {
    VERSION: key_value_codec.version_of,
    CREATE: key_value_codec.create_of,
    MOD: key_value_codec.mod_of,
    VALUE: key_value_codec.value_of,
    LEASE: key_value_codec.lease_of,
}
EMPTY_HEADER: Final = b"\x0a\x00"
MAX_SINGLE_STEP_COST: Final = 1000
"""The maximum number of keys and operations in a write transaction that runs in one step."""
_NESTED_TXN_COST: Final = 10
"""The cost of a nested transaction. It limits the recursion in this module, and large_txn.py does not recurse."""
_OLD_VALUE_COST: Final = 100
"""The cost of reading one key at an old revision, whose size is unknown before the read."""
COMPARED_KEYS_PER_SLICE: Final = 500
"""The number of keys that one time slice compares."""
OPS_PER_SLICE: Final = 100
"""The number of small operations that one time slice checks or executes."""
_JOINED_RESPONSE_BYTES: Final = 1 << 20
"""The maximum size of the KeyValues in a read-only response that is assembled in one step."""

Path = Iterator[bool]


class NeedsSlices(Exception):
    """Raised if a transaction is so large that applying it all at once would block the event loop.

    The store is still unchanged when this exception is raised. The caller must then apply the transaction over several
    event loop iterations. The transaction remains atomic.
    """


class TxnBudget:
    """Limits how many keys and operations a transaction can process in one step.

    A transaction that exceeds the limit must be split into several short steps, so that other requests can run.

    Attributes:
        reads: The number of reads that etcd makes to choose and check the branches, which the metrics count.
    """

    __slots__ = ("left", "reads")

    def __init__(self) -> None:
        self.left = MAX_SINGLE_STEP_COST
        self.reads = 0

    def add(self, keys: int) -> None:
        """Count ``keys`` more keys or operations against the transaction's work limit.

        Raises NeedsSlices if the limit is exceeded, which means that the transaction is too large to apply in one step.
        """
        self.left -= keys
        if self.left < 0:
            raise NeedsSlices

    def add_range(self, store: Store, r: rpc.RangeRequest | rpc.DeleteRangeRequest | rpc.Compare) -> None:
        """Add the number of keys in the range of the request ``r`` to the transaction's estimated work.

        Raises NeedsSlices if the transaction is now too large to apply in one step.
        """
        self.add(range_cost(store, r.key, r.range_end, self.left) if r.range_end else value_cost(store, r.key, True))


# -- compares ---------------------------------------------------------------------------------------------------


def compares_hold(store: Store, r: Txn, budget: TxnBudget) -> bool:
    compares = r.compare
    for c in compares[:] if compares else ():
        budget.reads += 1
        if not compare(store, c, budget):
            return False
    return True


def choose_path(store: Store, r: Txn, succeeded: bool, budget: TxnBudget) -> list[bool]:
    """Choose a branch for each nested transaction that runs. ``succeeded`` is the result of the compares of ``r``.

    Return one boolean per transaction, in execution order: True for the success branch, and False for the failure
    branch. All compares see the state before the transaction.
    """
    path = [succeeded]
    for inner in nested_txns(r, succeeded):
        budget.add(_NESTED_TXN_COST)
        path += choose_path(store, inner, compares_hold(store, inner, budget), budget)
    return path


def nested_txns(r: Txn, succeeded: bool) -> list[rpc.TxnRequest]:
    """Return the nested transactions of the success branch if ``succeeded`` is true, or else of the failure branch."""
    operations = r.success if succeeded else r.failure
    return [op.request_txn for op in operations[:] if op.WhichOneof("request") == "request_txn"]


def compare(store: Store, c: rpc.Compare, budget: TxnBudget | None = None) -> bool:
    """Return whether the transaction condition ``c`` is true.

    If ``c`` has a ``range_end``, the condition must be true for every key in the range.
    """
    if budget is not None and (c.range_end or c.target == VALUE):
        budget.add_range(store, c)
    if not c.range_end:
        newest = store.get(c.key) if c.target == VALUE else store.live.get(c.key)
        return compare_missing_key(c) if newest is None else compare_all(c, (newest,))
    found = compared_entries(store, c)
    return all(compare_all(c, chunk) for chunk in found.complete_chunks()) if found.size else compare_missing_key(c)


def compared_entries(store: Store, c: rpc.Compare) -> Rope:
    """Return the encoded KeyValue messages in the key range of the transaction condition ``c``.

    References are resolved only if ``c`` compares values. Later writes to the store do not change the result.
    """
    found = store.range(Query(key=c.key, end=c.range_end or c.key + b"\0")).kvs
    return Rope(found.size, [chunk for chunk in found.chunks if chunk], found.load if c.target == VALUE else None)


def compare_steps(
    store: Store, compares: Sequence[rpc.Compare], found: Sequence[Rope]
) -> Generator[None, None, tuple[bool, int]]:
    """Evaluate the comparisons, yielding periodically. Return whether all of them hold, and how many were evaluated.

    ``found[i]`` contains the encoded KeyValues that ``compares[i]`` applies to.
    """
    compared = 0
    for evaluated, (c, entries) in enumerate(zip(compares, found, strict=True), 1):
        if not entries.size and not compare_missing_key(c):
            return False, evaluated
        for chunk in entries.complete_chunks(True):
            if is_pause(chunk):
                while store.values.budget.must_wait():
                    yield
                continue
            if not compare_all(c, chunk):
                return False, evaluated
            compared += len(chunk)
            if compared > COMPARED_KEYS_PER_SLICE or entries.load is not None:
                compared = 0
                yield
    return True, len(found)


def compare_missing_key(c: rpc.Compare) -> bool:
    """Return whether a compare holds for a key that does not exist."""
    return c.target != VALUE and holds(c.result, sign(0, operand(c)))


def compare_all(c: rpc.Compare, found: Sequence[bytes]) -> bool:
    """Return True if the comparison ``c`` holds for all encoded KeyValues in ``found``."""
    reader = _READERS.get(c.target)
    if reader is None:  # a target outside the enumeration counts as equal
        return holds(c.result, 0)
    wanted = operand(c)
    return all(holds(c.result, sign(reader(kv), wanted)) for kv in found)


def operand(c: rpc.Compare) -> int | bytes:
    """Return the right-hand side of the comparison ``c``, such as the 3 in ``version(key) > 3``.

    ``c.target`` selects the field that holds this operand. If that field is unset, the result is zero or empty. For
    example, the result is 0 if the target is VERSION but the client has set ``c.value`` instead of ``c.version``.
    """
    name = _TARGET_FIELDS.get(c.target)
    if name is None:
        return 0
    value: int | bytes = getattr(c, name)  # an unset oneof member reads as its zero value
    return value


def sign(a: Any, b: Any) -> int:
    """Return -1 if ``a`` < ``b``, 0 if they are equal, and 1 if ``a`` > ``b``."""
    return int(a > b) - int(a < b)


def holds(result: int, order: int) -> bool:
    """Return whether a comparison is true. A comparison with an unknown operator is always true.

    Args:
        result: The operator (EQUAL, NOT_EQUAL, GREATER or LESS), which etcd calls ``Compare.result``.
        order: -1 if the left-hand side is less than the right-hand side, 0 if they are equal, and otherwise 1.
    """
    if result == EQUAL:
        return order == 0
    if result == NOT_EQUAL:
        return order != 0
    if result == GREATER:
        return order > 0
    if result == LESS:
        return order < 0
    return True


# -- the transaction --------------------------------------------------------------------------------------------


def is_read_only(r: Txn) -> bool:
    """Return whether every operation in both branches is a Range. A nested transaction counts as a write."""
    success = r.success
    if success and not success[0].HasField("request_range"):
        return False
    return all([op.HasField("request_range") for op in (*success[1:], *r.failure[:])])


def is_serializable(r: Txn) -> bool:
    """Return whether every Range of a read-only transaction is serializable. An empty transaction is serializable."""
    return all(op.request_range.serializable for op in chain(r.success, r.failure))


def read(applier: KVApplier, r: Txn) -> Iterator[ApplyResult | None]:
    """Execute a read-only transaction on the current state. Yield None periodically, and finally the result.

    Raises Compacted if a Range in the chosen branch requests a compacted revision, and FutureRevision if the requested
    revision does not exist yet.
    """
    store = applier.store
    revision = store.revision
    try:
        if any([c.target == VALUE and compared_entries(store, c).load is not None for c in r.compare]):
            raise NeedsSlices
        budget = TxnBudget()
        succeeded, evaluated = compares_hold(store, r, budget), budget.reads
        begun = _start_ranges(applier, r, succeeded)
    except NeedsSlices:
        # Capture the compared entries and start both branches now, before another request can write.
        compared = [compared_entries(store, c) for c in r.compare]
        branches = [_start_ranges(applier, r, either) for either in (False, True)]
        succeeded, evaluated = yield from compare_steps(store, r.compare, compared)
        begun = branches[succeeded]
    if isinstance(begun, EtcdError):
        raise begun
    ranges, results = begun
    applier.operations.add_transaction(ranges=evaluated + len(ranges))
    finished: list[RangeResult] = []
    for steps, result in zip(ranges, results, strict=True):
        while result is None:
            yield None
            result = next(steps)
        finished.append(result)
    applied = _read_response(revision, succeeded, finished)
    applied.returned = [each.returned for each in finished]
    yield applied


def _read_response(revision: int, succeeded: bool, results: list[RangeResult]) -> ApplyResult:
    """Encode the response of a read-only transaction. A large response is assembled while it is sent."""
    header, body = encode_header(revision), b"\x10\x01" if succeeded else b""
    heads, tails = [], [range_tail(result) for result in results]
    size = values_size = 0
    for result, tail in zip(results, tails, strict=True):
        # These are the tags and lengths of ResponseOp.response_range inside TxnResponse.responses.
        range_size = len(header) + result.kvs.size + len(tail)
        length = varint(range_size)
        head = b"".join((b"\x1a", varint(1 + len(length) + range_size), b"\x0a", length, header))
        heads.append(head)
        size += len(head) + range_size - len(header)
        values_size += result.kvs.size
    parts = zip(heads, [result.kvs for result in results], tails, strict=True)
    if values_size <= _JOINED_RESPONSE_BYTES and not any([result.kvs.needs_reads() for result in results]):
        joined = [body]
        for head, kvs, tail in parts:
            joined.append(head)
            for chunk in kvs.chunks:
                joined += chunk
            joined.append(tail)
        return ApplyResult(revision, b"".join(joined))
    pieces = [chain([head], kvs.pieces(), [tail] if tail else []) for head, kvs, tail in parts]
    return LargeApplyResult(revision, body, (), size, chain.from_iterable(pieces))


Steps = Iterator[RangeResult | None]


def _start_ranges(
    applier: KVApplier, r: Txn, succeeded: bool
) -> tuple[list[Steps], list[RangeResult | None]] | EtcdError:
    """Start all Range operations in one branch of the read-only transaction ``r``, so that they read the same state.

    Args:
        succeeded: True to run the success branch, and False to run the failure branch.

    Returns:
        ``(generators, results)``, two lists with one item per Range. If a result is None, that Range is unfinished, and
        the caller must keep advancing its generator. If a Range fails, the function returns the EtcdError instead of
        the two lists.
    """
    try:
        ranges: list[Steps] = []
        for op in (r.success if succeeded else r.failure)[:]:
            query = to_query(op.request_range)
            if query.revision:
                check_revision(applier.store, query.revision)
            ranges.append(applier.store.range_steps(query))
        # The first step of a generator fixes the revision that it reads, so later writes cannot affect the result.
        return ranges, [next(steps) for steps in ranges]
    except EtcdError as error:
        return error


def write(applier: KVApplier, r: Txn) -> ApplyResult:
    """Execute a transaction that may write. Any error except a DiskFailure is raised before anything changes.

    Raises NeedsSlices if the transaction is too large to run in one step.
    """
    if type(r) is CompareAndPut:
        return r.write(applier)
    store, budget = applier.store, TxnBudget()
    succeeded = compares_hold(store, r, budget)
    branch = r.success if succeeded else r.failure
    txn = store.begin()
    if len(branch) <= budget.left and (rows := plain_puts(branch)):
        if store.values.has_overflowed:  # Watchers may need the previous values.
            budget.add(sum([value_cost(store, row[0]) for row in rows]))
        put_all(applier, txn, rows)
        response = tagged(b"\x1a", tagged(b"\x12", encode_header(txn.revision)))
        body = (b"\x10\x01" if succeeded else b"") + response * len(rows)
    else:
        path = choose_path(store, r, succeeded, budget)
        check(applier, r, iter(path), budget)
        executor = TxnExecutor(applier, txn)
        body = executor.execute_branch(r, iter(path))
        applier.operations.add_as_transaction(executor.operations)
    changes: list[Change] = txn.end()
    applier.operations.add_transaction(ranges=budget.reads)
    return ApplyResult(store.revision, body, changes)


def check(applier: KVApplier, r: Txn, path: Path, budget: TxnBudget) -> None:
    """Raise the error that the transaction ``r`` would fail with, if any, without changing the store.

    A Range must ask for an available revision. A Put's lease must exist. If a Put sets ignore_value or ignore_lease,
    its key must also exist.

    Args:
        path: An iterator with one boolean for ``r`` and for each nested transaction, from ``choose_path``. True means
            check the success branch, and False means check the failure branch.
        budget: The limit on the number of operations and keys. If the transaction exceeds the limit, this function
            raises NeedsSlices.
    """
    # large_txn.py has a copy of this function that yields periodically. Using one generator for both small and large
    # transactions would make transactions 5% slower.
    store, operations = applier.store, next_branch(r, path)
    budget.add(len(operations))
    for op in operations[:]:
        kind = op.WhichOneof("request")
        if kind == "request_range":
            request = op.request_range
            check_revision(store, request.revision)
            budget.add_range(store, request)
            if 0 < request.revision < store.revision:  # The current keys say nothing about the size of an old range.
                budget.add(MAX_SINGLE_STEP_COST if request.range_end else _OLD_VALUE_COST)
        elif kind == "request_put":
            put = op.request_put
            budget.add(value_cost(store, put.key, put.prev_kv or put.ignore_value))
            applier.put_operands(put)
            budget.reads += reads_previous(put)
        elif kind == "request_txn":
            check(applier, op.request_txn, path, budget)
        elif kind == "request_delete_range":
            budget.add_range(store, op.request_delete_range)


def next_branch(r: Txn, path: Path) -> Sequence[rpc.RequestOp]:
    """Return the operations of the branch that the transaction ``r`` takes.

    The next value of the iterator ``path`` is true for the success branch and false for the failure branch.
    """
    return r.success if next(path) else r.failure


def check_revision(store: Store, revision: int) -> None:
    """Raise FutureRevision or Compacted if a Range inside a transaction cannot read ``revision``."""
    # Outside a transaction, a negative revision means the current revision. Inside a transaction, a negative revision
    # is compared with the compact revision like any other, and can raise Compacted.
    if revision == 0:
        return
    if revision > store.revision:
        raise FutureRevision
    if revision < store.compact_revision:
        raise Compacted


class TxnExecutor:
    """Executes the chosen branches of a transaction and encodes the responses."""

    def __init__(self, applier: KVApplier, txn: WriteTxn) -> None:
        self.applier = applier
        self.txn = txn
        self.operations = OperationCounters()

    def execute_branch(self, r: Txn, path: Path) -> bytes:
        """Execute one branch of the transaction ``r``, and return the encoded TxnResponse without its header field.

        The next value of the iterator ``path`` is true for the success branch and false for the failure branch.
        """
        succeeded = next(path)
        pieces = [b"\x10\x01"] if succeeded else []
        operations = r.success if succeeded else r.failure
        for op in operations[:]:
            response = self.execute_op(op, path)
            pieces.append(b"\x1a" + varint(len(response)) + response)
        return b"".join(pieces)

    def execute_op(self, op: rpc.RequestOp, path: Path) -> bytes:
        """Execute one operation, and return its encoded ResponseOp."""
        kind = op.WhichOneof("request")
        if kind == "request_range":
            return tagged(b"\x0a", self.range(op.request_range))
        if kind == "request_put":
            return tagged(b"\x12", self.put(op.request_put))
        if kind == "request_delete_range":
            return tagged(b"\x1a", self.delete_range(op.request_delete_range))
        return tagged(b"\x22", EMPTY_HEADER + self.execute_branch(op.request_txn, path))

    def range(self, r: rpc.RangeRequest) -> bytes:
        if self.applier.skips_ranges:
            return b""
        result = self.txn.range(to_query(r))
        self.operations.ranges += 1
        return self.header() + result.kvs.join() + range_tail(result)

    def put(self, r: Put, with_prev: bool = True) -> bytes:
        value, lease = r.value, r.lease
        prev: bytes | None = None
        returns_prev = with_prev and r.prev_kv and not self.applier.skips_ranges
        if reads_previous(r):
            self.operations.ranges += 1
            prev = self.txn.entry(r.key, returns_prev or r.ignore_value)
            # The key is missing only if an earlier from-key delete in this transaction removed it, which the
            # duplicate-key check does not catch. etcd crashes in that case. pyetcd uses the request's own fields.
            if prev is not None and (r.ignore_value or r.ignore_lease):
                value, lease = resolve_ignored(r, prev)
        self.txn.put(r.key, value, lease)
        self.operations.puts += 1
        self.operations.put_bytes += len(r.key) + len(value)
        self.applier.attach(r.key, lease)
        return self.header() + (prev if prev is not None and returns_prev else b"")

    def delete_range(self, r: rpc.DeleteRangeRequest) -> bytes:
        # Change.prev has the state before the transaction, but the response needs the state before this operation.
        returns_prev = r.prev_kv and not self.applier.skips_ranges
        previous = self.txn.range(Query(key=r.key, end=r.range_end)).kvs.join() if returns_prev else b""
        changes = self.txn.delete_range(r.key, r.range_end)
        self.count_delete(r)
        self.applier.detach([change.key for change in changes])
        deleted = b"\x10" + varint(len(changes)) if changes else b""
        return self.header() + deleted + b"".join(b"\x1a" + kv[1:] for kv in split_key_values(previous))

    def count_delete(self, r: rpc.DeleteRangeRequest) -> None:
        self.operations.deletes += 1
        self.operations.ranges += r.prev_kv

    def header(self) -> bytes:
        """Return the encoded response header for one operation, with only the revision field set.

        Once the transaction has changed a key, the header has the transaction's new revision. Until then, the header
        has the revision at which the transaction began.
        """
        return encode_header(self.txn.revision)


def encode_header(revision: int) -> bytes:
    """Return an encoded ``header`` field that contains only a revision."""
    encoded = varint(revision)
    return b"\x0a" + bytes((len(encoded) + 1,)) + b"\x18" + encoded


def tagged(tag: bytes, message: bytes) -> bytes:
    """Return ``message`` as a length-delimited field."""
    return tag + varint(len(message)) + message
