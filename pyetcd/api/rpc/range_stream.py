"""The KV.RangeStream RPC of etcd 3.7, which streams a key range in chunks.

All chunks are read at the same revision (docs/protocol/kv.md#rangestream).
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, Any, Final, Protocol

from pyetcd.api.rpc.decode_requests import STREAM, decode
from pyetcd.api.rpc.errors import check_or_fail, fail
from pyetcd.api.rpc.request_validation import check_range
from pyetcd.base.event_loop_interface import abort_on_error
from pyetcd.errors import EtcdError
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.varint import varint
from pyetcd.state.apply.kv import to_query
from pyetcd.state.mvcc.key_value_codec import key_of
from pyetcd.state.mvcc.range_types import Query, RangeResult
from pyetcd.state.mvcc.response_chunks import EMPTY, Rope
from pyetcd.transport.http2.grpc_method import Code

if TYPE_CHECKING:
    from pyetcd.api.rpc.authorization import Guard
    from pyetcd.state.auth.caller_identity import Caller
    from pyetcd.state.mvcc.store import Store
    from pyetcd.transport.http2.call_interface import Call

FIRST_CHUNK: Final = 10
# The stream pauses while this many bytes are waiting for the client, and a larger chunk is not copied.
PENDING_BYTES: Final = 64 * 1024
_UNLIMITED: Final = (1 << 63) - 1


def range_stream(guard: Guard, call: Call, body: bytes) -> None:
    """Handle a RangeStream request. Custom sort orders and revision filters are rejected before anything is read."""
    r = decode(call, rpc.RangeRequest, body, STREAM)
    if r is None or not check_or_fail(call, check_range, r):
        return
    if r.sort_order != 0 and not (r.sort_target == 0 and r.sort_order == 1):
        call.fail(Code.UNIMPLEMENTED, "RangeStream does not support custom sort orders")
    elif r.min_mod_revision or r.max_mod_revision or r.min_create_revision or r.max_create_revision:
        call.fail(Code.UNIMPLEMENTED, "RangeStream does not support revision filters")
    elif r.serializable:
        begin(guard, call, r, None)
    else:
        guard.member.linearizable(partial(begin, guard, call, r), call, len(body))


def begin(guard: Guard, call: Call, r: Any, error: EtcdError | None) -> None:
    """Check the client's permissions, and start sending the response to the RangeStream request ``r``.

    For a linearizable request, the caller must first wait for a read index. If that wait fails, the caller passes the
    failure as ``error``, and this function only sends that error to the client.
    """
    if error is None:
        try:
            caller = guard.authorize_read(call, guard.permits.range, r)
            if r.count_only:
                send_count(guard, caller, call, to_query(r))
            else:
                RangeChunkSender(guard, caller, call, r).send()
            return
        except EtcdError as refused:
            error = refused
    fail(call, error)


def send_count(guard: Guard, caller: Caller, call: Call, q: Query) -> None:
    """Respond to a count-only request with a single message that has the number of keys in the range ``q``."""
    member = guard.member
    result = member.store.range(q)
    member.machine.kv_applier.operations.ranges += 1
    send(call, member.header(result.revision), EMPTY, count_field(result.count))
    guard.check_auth_revision(caller)
    call.finish()


def send(call: Call, header: bytes, kvs: Rope, tail: bytes) -> None:
    """Send a RangeResponse wrapped in a RangeStreamResponse."""
    head = b"\x0a" + varint(len(header) + kvs.size + len(tail)) + header
    if kvs.size < PENDING_BYTES and not kvs.needs_reads():
        call.send(b"".join((head, kvs.join(), tail)))
    else:
        call.send_lazily(len(head) + kvs.size + len(tail), chain((head,), kvs.pieces(), (tail,)))


def count_field(count: int) -> bytes:
    return b"\x20" + varint(count) if count else b""


def open_cursor(store: Store, q: Query) -> Cursor:
    """Return a cursor that reads the results of the range query ``q`` in chunks.

    Raises Compacted if ``q.revision`` has been compacted, and FutureRevision if that revision does not exist yet. For a
    query with a sort target, these errors are delayed until the first read from the cursor.
    """
    return SortedCursor(store, q) if q.target else store.stream(q)


class Cursor(Protocol):
    """The interface of a cursor that reads one key range at a fixed revision, one chunk at a time."""

    def next_steps(self, limit: int) -> Iterator[RangeResult | None]:
        """Read the next chunk. Yield None between the steps, and finally the result.

        If ``limit`` is positive, the chunk has at most ``limit`` entries.
        """

    def remaining(self) -> int:
        """Return the number of remaining keys."""


class SortedCursor:
    """A cursor for a RangeStream request that sets ``sort_target`` but not ``sort_order``.

    This cursor can return a key twice, because it reproduces a quirk of etcd 3.7. Each chunk is sorted separately. The
    next chunk starts after the last key of the sorted chunk, and that key may not be the highest.
    """

    def __init__(self, store: Store, q: Query) -> None:
        self.store = store
        self.q = q
        self.revision = q.revision if q.revision > 0 else store.revision
        self.key = q.key

    def next_steps(self, limit: int) -> Iterator[RangeResult | None]:
        q = self.q
        chunk = Query(self.key, q.end, limit, self.revision, target=q.target, keys_only=q.keys_only)
        for result in self.store.range_steps(chunk):
            if result is not None and result.more:
                self.key = key_of(result.kvs.chunks[-1][-1]) + b"\0"
            yield result

    def remaining(self) -> int:
        return self.store.range(Query(self.key, self.q.end, revision=self.revision, count_only=True)).count


class RangeChunkSender:
    """Sends the chunks of one RangeStream request, and tracks the position and the size limit for the next chunk."""

    def __init__(self, guard: Guard, caller: Caller, call: Call, r: Any) -> None:
        self.guard = guard
        self.caller = caller
        self.member = member = guard.member
        self.operations = member.machine.kv_applier.operations
        self.call = call
        self.total = r.limit or _UNLIMITED
        self.limit = min(FIRST_CHUNK, self.total)
        self.revision = member.store.revision
        self.target = member.limits.max_request_bytes
        self.sent = 0
        self.cursor = open_cursor(member.store, to_query(r))
        self.steps: Iterator[RangeResult | None] | None = None  # the read of the next chunk
        self.is_waiting = False
        call.on_drain = self.drained

    def drained(self) -> None:
        """Send the next chunk, now that the client has read the previous chunks."""
        if self.is_waiting:
            self.is_waiting = False
            self.resume()

    def resume(self) -> None:
        try:
            self.send()
        except EtcdError as error:
            self.steps = None
            fail(self.call, error)

    def send(self) -> None:
        """Send one chunk and schedule the next. Raises Compacted if the stream's revision has been compacted."""
        if not self.call.open:
            self.steps = None
            return
        if self.steps is None:
            self.steps = self.cursor.next_steps(self.limit)
        budget = self.member.store.values.budget
        read = budget.advance(self.steps)
        if read is None:
            budget.resume_later(abort_on_error(self.call, self.resume))
            return
        self.steps = None
        chunk, more = read.kvs, read.more
        self.operations.ranges += 1
        self.sent += read.returned
        if not more or self.sent == self.total:
            self.finish(chunk, more)
            return
        send(self.call, b"", chunk, b"")
        self.adjust(chunk.size)
        self.is_waiting = self.call.pending >= PENDING_BYTES
        if not self.is_waiting:
            self.member.soon(abort_on_error(self.call, self.resume))

    def finish(self, chunk: Rope, more: bool) -> None:
        """Send the last message, which has the ``header``, ``more`` and ``count`` fields."""
        count = self.sent + (self.cursor.remaining() if more else 0)
        self.operations.ranges += more  # etcd counts the remaining keys with another read
        more_field = b"\x18\x01" if more else b""
        send(self.call, self.member.header(self.revision), chunk, more_field + count_field(count))
        self.guard.check_auth_revision(self.caller)
        self.call.finish()

    def adjust(self, kvs_size: int) -> None:
        """Adjust the maximum number of keys in the next chunk, based on the size of the previous response.

        As in etcd, the maximum is doubled after a small response and halved after a large response. ``kvs_size`` is the
        total size in bytes of the key-value entries in the previous response.
        """
        limit = self.limit
        header = 3 + len(varint(self.revision))
        size = header + kvs_size + 2 + 1 + len(varint(limit + 1))
        if size < self.target // 2:
            limit *= 2
        elif size > self.target * 2:
            limit //= 2
        self.limit = min(max(limit, 1), self.total - self.sent)
