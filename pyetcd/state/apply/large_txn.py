"""Executes a very large write transaction in short steps (time slices), with the same result as txn.py.

The operations read and write an unfinished revision (a draft) that readers cannot see, so no reader sees a partial
transaction.

Before the operations run, this module evaluates the compares and validates the operations against the real store. The
real store cannot change between the steps, because no other log entry is applied until the transaction has finished.

The tests run both this implementation and txn.py.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, Final

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.varint import varint
from pyetcd.state.apply import large_requests, txn
from pyetcd.state.apply.kv import range_tail, reads_previous, to_query
from pyetcd.state.apply.requests import Txn
from pyetcd.state.apply.result import ApplyResult, LargeApplyResult, SlicedWork
from pyetcd.state.mvcc import bulk_delete
from pyetcd.state.mvcc.bulk_delete import Deletions
from pyetcd.state.mvcc.incremental_write import RevisionDraft, free_tree
from pyetcd.state.mvcc.range import range_steps
from pyetcd.state.mvcc.range_types import Query, RangeResult
from pyetcd.state.mvcc.store import WriteTxn

if TYPE_CHECKING:
    from pyetcd.state.apply.kv import KVApplier
    from pyetcd.state.mvcc.store import Store

DELETIONS_PER_SLICE: Final = 500
"""The number of deleted keys that a transaction records in one time slice."""

Path = list[bool]


class ChunkedBody:
    """An encoded response body that is too large to join in one step.

    ``pieces`` is a list of iterators that yield the body's byte strings in order. ``size`` is the total size in bytes.
    """

    def __init__(self, *pieces: bytes) -> None:
        self.size = sum(map(len, pieces))
        self.pieces: list[Iterator[bytes]] = [iter(pieces)]

    def add(self, size: int, pieces: Iterator[bytes]) -> None:
        self.size += size
        self.pieces.append(pieces)

    def add_tagged(self, tag: bytes, body: ChunkedBody) -> None:
        """Append another ChunkedBody as a length-delimited protobuf field that starts with the encoded tag ``tag``."""
        head = tag + varint(body.size)
        self.add(len(head), iter((head,)))
        self.size += body.size
        self.pieces += body.pieces

    def begin_nested(self) -> Callable[[], None]:
        """Begin the response of a nested transaction, and return a function that ends it by filling in its lengths."""
        head: list[bytes] = []
        start = self.size
        self.add(len(txn.EMPTY_HEADER), chain(head, (txn.EMPTY_HEADER,)))

        def end() -> None:
            for tag in (b"\x22", b"\x1a"):  # ResponseOp.response_txn inside TxnResponse.responses
                head.insert(0, tag + varint(self.size - start))
                self.size += len(head[0])

        return end


def write(applier: KVApplier, r: Txn) -> SlicedWork:
    """Return a SlicedWork that executes the transaction ``r`` over several event loop iterations.

    Use this function if ``txn.write`` has found the transaction too large to execute in one step.
    """
    return SlicedWork(partial(_write, applier, r))


def _write(applier: KVApplier, r: Txn, work: SlicedWork) -> Iterator[ApplyResult | None]:
    store, operations = applier.store, applier.operations
    path, compares = yield from _choose_path(store, r)
    previous_reads = yield from _check(applier, r, iter(path))
    operations.add_transaction(ranges=compares + previous_reads)
    execution = LargeTxnExecutor(applier, RevisionDraft(store))
    body = yield from execution.execute_branch_steps(r, iter(path))
    changes = execution.txn.end()
    operations.add_as_transaction(execution.operations)
    work.cleanup += (
        free_tree(execution.draft.publish()),
        large_requests.free_list(changes),
        execution.txn.free_memory(),
    )
    yield LargeApplyResult(store.revision, b"", changes, body.size, chain.from_iterable(body.pieces))


def _choose_path(store: Store, r: Txn) -> Generator[None, None, tuple[Path, int]]:
    """Return the branch that each transaction takes, and the number of compares that were evaluated."""
    path: Path = []
    remaining, work, compares = [r], 0, 0
    while remaining:
        current = remaining.pop()
        found = [txn.compared_entries(store, c) for c in current.compare]
        succeeded, evaluated = yield from txn.compare_steps(store, current.compare, found)
        compares += evaluated
        path.append(succeeded)
        remaining.extend(reversed(txn.nested_txns(current, succeeded)))
        work += 1 + len(found) + len(current.success) + len(current.failure)
        if work >= txn.OPS_PER_SLICE:
            work = 0
            yield
    return path, compares


def _check(applier: KVApplier, r: Txn, path: Iterator[bool]) -> Generator[None, None, int]:
    """Raise the error that the transaction ``r`` would fail with, if any, without changing the store.

    This generator does the same checks as ``txn.check``, but yields periodically so that other requests can run.

    ``path`` is an iterator with one boolean for ``r``, followed by one for each nested transaction that runs. True
    selects the success branch, and False selects the failure branch. Only the selected branches are checked.

    The generator's return value is the number of puts that read a previous value.
    """
    remaining, at, reads = list(txn.next_branch(r, path))[::-1], 0, 0
    while remaining:
        op, misses = remaining.pop(), applier.store.values.misses
        kind = op.WhichOneof("request")
        if kind == "request_range":
            txn.check_revision(applier.store, op.request_range.revision)
        elif kind == "request_put":
            applier.put_operands(op.request_put)
            reads += reads_previous(op.request_put)
        elif kind == "request_txn":
            remaining += list(txn.next_branch(op.request_txn, path))[::-1]
        at += 1
        if not at % txn.OPS_PER_SLICE or applier.store.values.misses > misses:
            yield
    return reads


def _begin_branch(r: Txn, succeeded: bool, body: ChunkedBody) -> Iterator[rpc.RequestOp]:
    """Append the ``succeeded`` field to ``body``, and return the operations of the chosen branch."""
    if succeeded:
        body.add(2, iter((b"\x10\x01",)))
    return iter(r.success if succeeded else r.failure)


class LargeTxnExecutor(txn.TxnExecutor):
    """Executes a large transaction in short steps.

    The changes go to ``draft``, an unfinished revision that readers cannot see yet (mvcc/incremental_write.py).
    """

    def __init__(self, applier: KVApplier, draft: RevisionDraft) -> None:
        super().__init__(applier, WriteTxn(draft.store))
        self.draft = draft

    def execute_branch_steps(self, r: Txn, path: Iterator[bool]) -> Generator[None, None, ChunkedBody]:
        """Execute the transaction ``r``, and yield periodically so that other requests can run.

        ``path`` is an iterator with one boolean for ``r``, followed by one for each nested transaction that runs. True
        selects the success branch, and False selects the failure branch.

        The generator's return value is the encoded TxnResponse without its header field.
        """
        body, at = ChunkedBody(), 0
        branches = [_begin_branch(r, next(path), body)]
        endings: list[Callable[[], None]] = []
        while branches:
            op, misses = next(branches[-1], None), self.draft.store.values.misses
            if op is None:
                branches.pop()
                if endings:
                    endings.pop()()
            elif op.WhichOneof("request") == "request_txn":
                endings.append(body.begin_nested())
                branches.append(_begin_branch(op.request_txn, next(path), body))
            else:
                response = yield from self._execute_op_steps(op)
                body.add_tagged(b"\x1a", response)
            at += 1
            if not at % txn.OPS_PER_SLICE or self.draft.store.values.misses > misses:
                yield
            while not self.draft.batch.write():
                yield
        return body

    def _execute_op_steps(self, op: rpc.RequestOp) -> Generator[None, None, ChunkedBody]:
        """Execute one operation, yielding periodically. The generator's return value is the encoded ResponseOp."""
        kind, response = op.WhichOneof("request"), ChunkedBody()
        if kind == "request_range" and not self.applier.skips_ranges:
            response.add_tagged(b"\x0a", (yield from self._range(op.request_range)))
        elif kind == "request_put":
            response.add_tagged(b"\x12", (yield from self._put(op.request_put)))
        elif kind == "request_delete_range":
            response.add_tagged(b"\x1a", (yield from self._delete_range(op.request_delete_range)))
        return response

    def _read(self, q: Query) -> Generator[None, None, RangeResult]:
        for result in range_steps(self.draft.store, q, self.txn.revision):
            if result is not None:
                break
            yield
        assert result is not None
        return result

    def _put(self, r: rpc.PutRequest) -> Generator[None, None, ChunkedBody]:
        if not r.prev_kv or self.applier.skips_ranges:
            return ChunkedBody(self.put(r))
        previous = yield from self._read(Query(r.key))
        body = ChunkedBody(self.put(r, with_prev=False))
        body.add(previous.kvs.size, previous.kvs.pieces())
        return body

    def _range(self, r: rpc.RangeRequest) -> Generator[None, None, ChunkedBody]:
        result = yield from self._read(to_query(r))
        self.operations.ranges += 1
        body = ChunkedBody(self.header())
        body.add(result.kvs.size, result.kvs.pieces())
        tail = range_tail(result)
        body.add(len(tail), iter((tail,)))
        return body

    def _delete_range(self, r: rpc.DeleteRangeRequest) -> Generator[None, None, ChunkedBody]:
        changes, write_txn = Deletions(self.draft.store.revision + 1), self.txn
        steps = bulk_delete.erase_steps(self.draft.store, r.key, r.range_end, len(write_txn.changes), changes)
        yield from large_requests.with_backpressure(self.draft, steps)
        for at in range(0, len(changes), DELETIONS_PER_SLICE):
            write_txn.add_all(changes[at : at + DELETIONS_PER_SLICE])
            yield
        yield from large_requests.detach(self.applier, changes.keys)
        self.count_delete(r)
        body = ChunkedBody(self.header(), b"\x10" + varint(len(changes)) if changes else b"")
        yield from large_requests.free_list(changes.keys)
        if r.prev_kv and not self.applier.skips_ranges:
            size, pieces = yield from large_requests.prev_kvs(self.draft, changes.prevs)
            body.add(size, pieces)
        else:
            yield from large_requests.free_list(changes.prevs)
        return body
