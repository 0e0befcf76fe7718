"""Recreates a revision on the server under test from the recorded watch events of that revision.

This is necessary when no replayed request creates the revision. Such a revision can come from a lease expiry, a write
that bypassed the recorder, a write with an unknown outcome, or a write that the server under test rejected.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from itertools import groupby, pairwise

from pyetcd.conformance.case_format.requests import compare_and_swap_txn
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.kv_pb2 import Event

from .comparison import display_text
from .leases import Leases
from .replay_state import ReplayState, ReplayStopped
from .server_under_test.connection import ROOT, Candidate, Outcome

CountKeys = Callable[[bytes, bytes], int]
"""A function that returns the number of existing keys from a first key up to an exclusive end."""


def rebuild(events: Sequence[Event], candidate: Candidate, leases: Leases, state: ReplayState) -> None:
    """Reproduce the recorded watch events in ``events`` by writing one revision to the server under test.

    If the server rejects the write, the function retries with empty values. Raises ReplayStopped if the retry also
    fails.
    """
    leases.ensure({event.kv.lease for event in events} - {0})

    def count(key: bytes, end: bytes) -> int:
        response = candidate.send_as_root("KV.Range", rpc.RangeRequest(key=key, range_end=end, count_only=True))
        return -1 if response is None else int(response.count)

    operations = operations_for(events, count)
    outcome = _write(operations, candidate)
    # The values may exceed a size limit. Skipping the revision instead would make all later revision numbers differ
    # from the recording.
    if outcome.response is None and not _write_as_kubernetes(events, candidate, state):
        for operation in operations:
            if operation.HasField("request_put"):
                operation.request_put.value = b""
        state.has_lost_values = True
        if _write(operations, candidate).response is None:
            problem = display_text(outcome.status.text or outcome.status.code)
            raise ReplayStopped(
                f"the server under test rejected the write for revision {state.revision + 1}: {problem}"
            )


def _write(operations: list[rpc.RequestOp], candidate: Candidate) -> Outcome:
    """Send the operations in one request.

    A single put is sent without a transaction, because the transaction's overhead could exceed the request size limit.
    """
    if len(operations) == 1 and operations[0].HasField("request_put"):
        return candidate.send("KV.Put", operations[0].request_put.SerializeToString(), ROOT)
    return candidate.send("KV.Txn", rpc.TxnRequest(success=operations).SerializeToString(), ROOT)


def _write_as_kubernetes(events: Sequence[Event], candidate: Candidate, state: ReplayState) -> bool:
    """Write each key with a compare-and-swap transaction, which may be all that a server for Kubernetes accepts."""
    if not candidate.translation or (len(events) > 1 and any(event.type != Event.DELETE for event in events)):
        return False
    for number, event in enumerate(events):
        (operation,) = operations_for([event], lambda key, end: 1)
        found = candidate.send_as_root("KV.Range", rpc.RangeRequest(key=event.kv.key))
        txn = compare_and_swap_txn(event.kv.key, found.kvs[0].mod_revision if found and found.kvs else 0, operation)
        if not ((response := candidate.send_as_root("KV.Txn", txn)) and response.succeeded):
            return False
        if number:
            candidate.translation.add_revision(state.revision + 1)
            state.split_revisions.add(state.revision + 1)
    return True


def operations_for(events: Sequence[Event], count: CountKeys) -> list[rpc.RequestOp]:
    """Return the transaction operations that produce the watch events ``events``.

    ``count(key, end)`` must return the number of keys that currently exist in a range.
    """
    written = [event.kv.key for event in events if event.type != Event.DELETE]

    def count_with_written(key: bytes, end: bytes) -> int:  # etcd rejects a put inside a deleted range.
        return -1 if any(key <= each < end for each in written) else count(key, end)

    operations: list[rpc.RequestOp] = []
    for kind, run in groupby(events, lambda event: event.type):
        pairs = [event.kv for event in run]
        if kind == Event.DELETE:
            # Delete adjacent keys as one range, because etcd limits the number of operations in a transaction.
            deletions = _deletions([kv.key for kv in pairs], count_with_written)
            operations += (rpc.RequestOp(request_delete_range=each) for each in deletions)
        else:
            puts = (rpc.PutRequest(key=kv.key, value=kv.value, lease=kv.lease) for kv in pairs)
            operations += (rpc.RequestOp(request_put=each) for each in puts)
    return operations


def _deletions(keys: list[bytes], count: CountKeys) -> Iterator[rpc.DeleteRangeRequest]:
    """Yield the fewest requests that delete exactly ``keys``, in the given order.

    ``count`` is a function that returns the number of existing keys in a range. A range is deleted with one request
    only if the range holds no other keys.
    """

    def is_range(part: list[bytes]) -> bool:
        return all(a < b for a, b in pairwise(part)) and count(part[0], part[-1] + b"\0") == len(part)

    while keys:
        low, high = 1, len(keys)  # The longest range at the start has between ``low`` and ``high`` keys.
        size = high
        while low < high:
            low, high = (size, high) if is_range(keys[:size]) else (low, size - 1)
            size = (low + high + 1) // 2
        yield rpc.DeleteRangeRequest(key=keys[0], range_end=keys[low - 1] + b"\0" if low > 1 else b"")
        keys = keys[low:]
