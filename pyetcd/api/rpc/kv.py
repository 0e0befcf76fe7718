"""The etcdserverpb.KV service: Range, Put, DeleteRange, Txn and Compact. RangeStream is in range_stream.py."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from itertools import chain
from typing import Any, Final

from google.protobuf.message import DecodeError

from pyetcd.api.rpc.authorization import Guard
from pyetcd.api.rpc.decode_requests import decode
from pyetcd.api.rpc.errors import check_or_fail, fail
from pyetcd.api.rpc.quota import fits_quota
from pyetcd.api.rpc.range_stream import range_stream
from pyetcd.api.rpc.request_validation import check_delete, check_put, check_range, check_txn
from pyetcd.base.event_loop_interface import abort_on_error, run_in_slices
from pyetcd.errors import Compacted, DamagedState, EtcdError, NoLeader
from pyetcd.member.compactor import Compactor
from pyetcd.member.latency_metrics import SAMPLE_INTERVAL, TRACE_THRESHOLD
from pyetcd.member.lifecycle import Phase
from pyetcd.member.member import Member
from pyetcd.member.proposal import Result
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.nesting_limit import parse_txn
from pyetcd.pb.varint_overflow import overflows
from pyetcd.state.apply import compare_and_put, put_fast_path, txn
from pyetcd.state.apply.kv import range_tail, to_query
from pyetcd.state.apply.result import ApplyResult, LargeApplyResult
from pyetcd.state.auth.caller_identity import Caller
from pyetcd.state.mvcc.range_types import RangeResult
from pyetcd.transport.http2.call_interface import Call
from pyetcd.transport.http2.call_observer import CallObserver
from pyetcd.transport.http2.grpc_method import Kind, Method

# A larger response is not joined into one buffer. It is sent in chunks as the client's flow control windows allow.
LAZY_REPLY_BYTES: Final = 64 * 1024
ELECTING: Final = Phase.ELECTING
_SERIALIZABLE: Final = b"\x38\x01"
_COUNT_ONE: Final = b"\x20\x01"


class KVService:
    """The KV service, which serves reads from the member's store and proposes writes to the Raft log.

    To have slow reads reported, set the attribute ``observer`` to a ``CallObserver``. That object receives the duration
    and the key count of reads.
    """

    def __init__(
        self,
        member: Member,
        compactor: Compactor,
        max_txn_ops: int,
        guard: Guard | None = None,
        *,
        times_every_read: bool = False,
    ) -> None:
        """Create the KV service for ``member``.

        To save time, the service normally measures the duration of only one in every ``SAMPLE_INTERVAL`` single-key
        reads. If ``times_every_read`` is true, the service measures every read.
        """
        self.member = member
        self.guard = guard or Guard(member)
        self.auth = member.auth
        self.quota = member.machine.quota
        self.compactor = compactor
        self._budget = member.store.values.budget
        self.max_txn_ops = max_txn_ops
        self.observer: CallObserver | None = None
        self._times_every_read = times_every_read
        self.operations = member.machine.kv_applier.operations
        self.durations = member.durations
        self.quick_reads = member.durations.quick_reads
        self._slow_threshold = min(
            member.durations.warning, TRACE_THRESHOLD
        )  # a single-key read is slow after this many seconds

    def methods(self) -> list[Method]:
        """Return the service's RPCs."""
        prefix = b"/etcdserverpb.KV/"
        return [
            Method(prefix + b"Range", Kind.UNARY, self.range_general if self._times_every_read else self.range),
            Method(prefix + b"RangeStream", Kind.SERVER_STREAM, partial(range_stream, self.guard)),
            Method(prefix + b"Put", Kind.UNARY, self.put),
            Method(prefix + b"DeleteRange", Kind.UNARY, self.delete_range),
            Method(prefix + b"Txn", Kind.UNARY, self.txn),
            Method(prefix + b"Compact", Kind.UNARY, self.compact),
        ]

    # -- reads --------------------------------------------------------------------------------------------------

    def range(self, call: Call, body: bytes) -> None:
        """Handle a Range request.

        The most frequent request by far reads the current value of one key. Such a request takes a fast path that skips
        protobuf decoding, and needs 3 µs instead of 16 µs (`make micro`).
        """
        if len(body) > 2 and body[0] == 0x0A and body[1] < 0x80 and not self.auth.enabled:
            end = body[1] + 2
            rest = body[end:]
            if (rest == _SERIALIZABLE or not rest) and len(body) >= end > 2:
                if not rest and self.member.reads is not None:  # the local state may be stale
                    self.member.linearizable(partial(self._linearizable_key, call, body, self.member.now()), call)
                elif rest or self.member.availability.phase is not ELECTING:
                    quick = self.quick_reads
                    quick.count += 1
                    if quick.count % SAMPLE_INTERVAL == 1:
                        self._timed_key(call, body[2:end])
                    else:
                        self._one_key(call, body[2:end])
                else:
                    fail(call, NoLeader())
                return
        self.range_general(call, body)

    def _one_key(self, call: Call, key: bytes) -> None:
        member = self.member
        store = member.store
        if self._budget.is_spent and store.uncached_size(key):
            self.quick_reads.count -= 1  # The general handler counts the request.
            self._run_range(call, rpc.RangeRequest(key=key), member.now(), None)
            return
        try:
            kv = store.get(key)
        except DamagedState as error:
            fail(call, error)
            return
        header = member.header(store.revision)
        if kv is None:
            call.reply(header)
        elif len(kv) < LAZY_REPLY_BYTES:
            call.reply(header + kv + _COUNT_ONE)
        else:
            call.reply_lazily(len(header) + len(kv) + len(_COUNT_ONE), iter((header, kv, _COUNT_ONE)))

    def _timed_key(self, call: Call, key: bytes) -> None:
        start_time = self.member.now()
        self._one_key(call, key)
        self.quick_reads.sample(self.member.now() - start_time)

    def _linearizable_key(self, call: Call, body: bytes, start_time: float, error: EtcdError | None) -> None:
        """Respond to a linearizable read of a single key, now that this member has caught up with the leader.

        If the member could not catch up, ``error`` is the reason, and the request fails.
        """
        seconds = self.member.now() - start_time
        # The fast path cannot report errors, log slow reads or check permissions, so the general handler takes over.
        if error is not None or seconds > self._slow_threshold or self.auth.enabled:
            self._run_range(call, rpc.RangeRequest.FromString(body), start_time, error)
        elif call.open:
            quick = self.quick_reads
            quick.count += 1
            if quick.count % SAMPLE_INTERVAL == 1:
                quick.sample(seconds)
            self._one_key(call, body[2:])

    def range_general(self, call: Call, body: bytes) -> None:
        """Handle a Range request without the fast path: decode and validate the request, and measure its duration."""
        r = decode(call, rpc.RangeRequest, body)
        if r is None or not check_or_fail(call, check_range, r):
            return
        read = partial(self._run_range, call, r, self.member.now())
        if r.serializable:
            read(None)
        else:
            self.member.linearizable(read, call, len(body))

    def _run_range(self, call: Call, r: rpc.RangeRequest, start_time: float, error: EtcdError | None) -> None:
        if error is None:
            try:
                caller = self.guard.authorize_read(call, self.guard.permits.range, r)
            except EtcdError as refused:
                error = refused
        respond = partial(self._respond_range, call, r, start_time)
        if error is not None:
            respond(error)
        else:
            self._run_read(call, caller, self.member.store.range_steps(to_query(r)), respond)

    def _run_read(self, call: Call, caller: Caller, steps: Iterator[Any], respond: Callable[[Any], None]) -> None:
        if caller.revision:
            respond = partial(self._respond_if_still_authorized, caller, respond)
        run_in_slices(steps, self._budget.resume_later, respond, call, self._budget.advance)

    def _respond_if_still_authorized(self, caller: Caller, respond: Callable[[Any], None], result: Any) -> None:
        if not isinstance(result, EtcdError):
            try:
                self.guard.check_auth_revision(caller)
            except EtcdError as error:
                result = error
        respond(result)

    def _respond_range(
        self, call: Call, r: rpc.RangeRequest, start_time: float, result: RangeResult | EtcdError
    ) -> None:
        self._record_duration("Range", call, r, start_time, result)
        if isinstance(result, EtcdError):
            fail(call, result)
            return
        self.operations.ranges += 1
        header = self.member.header(result.revision)
        tail = range_tail(result)
        kvs = result.kvs
        if kvs.size < LAZY_REPLY_BYTES and not call.backlogged and not kvs.needs_reads():
            call.reply(b"".join((header, *kvs.pieces(), tail)))
        else:
            size = len(header) + kvs.size + len(tail)
            call.reply_lazily(size, chain((header,), kvs.pieces(), (tail,) if tail else ()))

    def _record_duration(self, kind: str, call: Call, r: Any, start_time: float, outcome: Any) -> None:
        """Record the duration of the read request ``r`` for the metrics, just before the response is sent.

        ``outcome`` is the read's result or error.
        """
        durations = self.durations
        seconds = self.member.now() - start_time
        durations.record_read(kind, r, outcome, seconds)
        if self.observer is not None:
            count = outcome.count if isinstance(outcome, RangeResult) else -1
            self.observer.record_key_count(call, r, count, seconds)

    # -- writes -------------------------------------------------------------------------------------------------

    def put(self, call: Call, body: bytes) -> None:
        """Propose a Put request to the Raft log.

        Most Put requests contain only a key and a value. Such a request is parsed directly, without the protobuf
        library.
        """
        r = put_fast_path.parse(body)
        if r is None or self.quota.near_limit:
            self._put(call, body)
        elif self.auth.enabled:
            self.guard.propose(call, "put", body, r, partial(self._respond, call))
        else:
            self.member.propose("put", body, r, partial(self._respond, call), None, call)

    def _put(self, call: Call, body: bytes) -> None:
        r = decode(call, rpc.PutRequest, body)
        if r is None:
            return
        if self.quota.near_limit and not fits_quota(self.guard, call, "put", r):
            return
        if check_or_fail(call, check_put, r):
            self.guard.propose(call, "put", body, r, partial(self._respond, call))

    def delete_range(self, call: Call, body: bytes) -> None:
        r = decode(call, rpc.DeleteRangeRequest, body)
        if r is not None and check_or_fail(call, check_delete, r):
            self.guard.propose(call, "delete_range", body, r, partial(self._respond, call))

    def txn(self, call: Call, body: bytes) -> None:
        """Propose a Txn request to the Raft log, or serve it as a read if it is read-only.

        Kubernetes sends its writes as simple compare-and-put transactions. A fast path recognizes that form of
        transaction and skips the general validation, because a transaction of that form is known to be valid.
        """
        put = compare_and_put.parse(body)
        if put is None or not self.max_txn_ops or self.quota.near_limit:
            self._txn(call, body)
        else:
            self.guard.propose(call, "txn", body, put, partial(self._respond, call))

    def _txn(self, call: Call, body: bytes) -> None:
        try:
            r = parse_txn(rpc.TxnRequest, body)
        except DecodeError:
            r = None
        if r is None or overflows(body, rpc.TxnRequest):
            decode(call, rpc.TxnRequest, body)
            return
        if self.quota.near_limit and not fits_quota(self.guard, call, "txn", r):
            return
        if not check_or_fail(call, check_txn, r, self.max_txn_ops):
            return
        if not txn.is_read_only(r):
            self.guard.propose(call, "txn", body, r, partial(self._respond, call))
        elif txn.is_serializable(r):
            self._read_txn(call, r, None)
        else:
            self.member.linearizable(partial(self._read_txn, call, r), call, len(body))

    def _read_txn(self, call: Call, r: rpc.TxnRequest, error: EtcdError | None) -> None:
        if error is not None:
            fail(call, error)
            return
        respond = partial(self._respond_read_txn, call, r, self.member.now())
        try:
            caller = self.guard.authorize_read(call, self.guard.permits.txn, r)
        except EtcdError as refused:
            respond(refused)
        else:
            self._run_read(call, caller, self.member.machine.read_txn(r), respond)

    def _respond_read_txn(self, call: Call, r: rpc.TxnRequest, start_time: float, outcome: Result) -> None:
        self._record_duration("ReadonlyTxn", call, r, start_time, outcome)
        self._respond(call, outcome)

    def compact(self, call: Call, body: bytes) -> None:
        r = decode(call, rpc.CompactionRequest, body)
        if r is None or not self.guard.require_root(call):
            return
        respond = partial(self._respond, call)
        if r.physical:
            respond = partial(self._respond_after_physical_compaction, call)
        self.guard.propose(call, "compaction", body, r, respond)

    def _respond_after_physical_compaction(self, call: Call, result: Result) -> None:
        """Respond to a Compact request with the ``physical`` option once the old revisions have been removed.

        An "already compacted" error is also delayed until then. Any other error is sent immediately.
        """
        if isinstance(result, EtcdError) and not isinstance(result, Compacted):
            fail(call, result)
        else:
            self.compactor.when_idle(abort_on_error(call, partial(self._respond_compacted, call, result)))

    def _respond_compacted(self, call: Call, result: Result) -> None:
        self._respond(call, self.compactor.failure or result)

    def _respond(self, call: Call, result: Result) -> None:
        if type(result) is ApplyResult:
            call.reply(self.member.header(result.revision) + result.body)
        elif isinstance(result, LargeApplyResult):
            response_prefix = self.member.header(result.revision) + result.body
            if result.size < LAZY_REPLY_BYTES and not call.backlogged:
                try:
                    call.reply(response_prefix + b"".join(result.pieces))
                except DamagedState as error:
                    fail(call, error)
            else:
                call.reply_lazily(len(response_prefix) + result.size, chain((response_prefix,), result.pieces))
        else:
            assert isinstance(result, EtcdError)
            fail(call, result)
