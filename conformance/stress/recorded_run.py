"""Run the clients and watchers of the stress test together, and collect their results."""

import threading
import time
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import dataclass, field

import grpc
from pyetcd.pb import rpc_pb2

from ..case_format.compare import Difference
from ..case_format.requests import compare_and_swap_txn
from ..response_checker import ResponseChecker
from ..wire.client import Credentials
from .history import Operation, WatchHistory
from .history_replay import add_previous_pairs, is_out_of_order
from .kubernetes_workload import KubernetesClient, WatchCacheClient, kubernetes_watchers
from .mixed.workload import MixedResult
from .watch_checker import RevisionLog
from .workload import (
    CALL_SECONDS,
    Client,
    FailoverClient,
    TransactionClient,
    Watcher,
    WorkloadConfig,
    current_revision,
    log_reader,
    read_log,
)

SLOW_READER = "slow reader"


@dataclass
class Run:
    """The client operations, watch responses and store history that were recorded during one stress test."""

    start: int  # the revision before the workload
    history: list[Operation] = field(default_factory=list)
    watches: list[WatchHistory] = field(default_factory=list)
    log: RevisionLog = field(default_factory=dict)
    last: int = 0
    compacted: int = 0  # the revision of the latest compaction
    kubernetes: bool = False  # ignore key versions, which the Kubernetes API server does not read
    errors: Counter[str] = field(default_factory=Counter)  # the failed requests, by description
    new_errors: Counter[str] = field(default_factory=Counter)  # those of requests that only Kubernetes 1.38 sends
    reader: WatchHistory | None = None  # the streams that have read ``log``
    checker: ResponseChecker | None = None
    races: int = 0  # the number of completed rounds of conflicting requests
    new_guarantees: set[str] = field(default_factory=set)  # those that the requests of Kubernetes 1.38 exercised
    unconfirmed: set[str] = field(default_factory=set)  # violated only by those requests, but not in both attempts
    omitted_write: str = ""  # a write that a read finds, but ``log`` lacks
    lacking_previous: str = ""  # a replayed event without its prev_kv
    has_leases: bool = True  # The races could use the leases that the server granted.
    mixed: MixedResult = field(default_factory=MixedResult)

    @property
    def has_wrong_replay(self) -> bool:
        """Whether the watch that read ``log`` is at fault, so that ``log`` says nothing about the store."""
        return bool(self.omitted_write) or is_out_of_order(self.reader)

    def with_previous_pairs(self, log: RevisionLog) -> RevisionLog:
        """Note a missing ``prev_kv``, and fill it in, so that the other guarantees can still be checked."""
        if self.has_wrong_replay:
            return log
        log, lacking = add_previous_pairs(log)
        self.lacking_previous = self.lacking_previous or lacking
        return log


def run_workload(
    addresses: Sequence[str],
    credentials: Credentials | None,
    load: WorkloadConfig,
    during: Callable[[], None],
    checker: ResponseChecker | None = None,
) -> Run:
    """Run clients and watchers against all members, and return their results with the store's revision history.

    Args:
        during: A callback that is called once the workload has started. The clients stop when the callback returns.
        checker: The checker for all key-value responses, if the caller has clients of its own.
    """
    checker = checker or ResponseChecker(load.kubernetes)

    def members(first: int = 0, small_window: bool = False) -> FailoverClient:
        return FailoverClient(addresses, credentials, first, small_window, checker)

    run = Run(current_revision(members(), load), kubernetes=load.kubernetes, reader=log_reader(), checker=checker)
    stop, end, last = threading.Event(), threading.Event(), [0]
    callers = [_client_class(load, number)(number, members(number), load) for number in range(load.clients)]
    run.watches = (kubernetes_watchers if load.kubernetes else default_watchers)(load, run.start + 1)
    watchers = [Watcher(one, members(at), load.seed + at, reconnects=at % 2 == 1) for at, one in enumerate(run.watches)]
    slow = WatchHistory(
        SLOW_READER,
        load.prefix,
        load.range_end,
        run.start + 1,
        prev_kv=True,
        progress_notify=True,
        kubernetes=load.kubernetes,
    )
    if load.slow_readers:
        run.watches.append(slow)
        watchers.append(Watcher(slow, members(-1, small_window=True), load.seed, reconnects=False, slow=True))
    watching = [threading.Thread(target=watcher.run, args=(end, last), daemon=True) for watcher in watchers]
    calling = [threading.Thread(target=caller.run, args=(stop,), daemon=True) for caller in callers]
    try:
        for thread in [*watching, *calling]:
            thread.start()
        during()
    finally:
        stop.set()
        for thread in filter(threading.Thread.is_alive, calling):  # A late write would survive the cleanup.
            thread.join()
    try:
        run.last = last[0] = current_revision(members(), load)
        mark = write_marker(members(), load)
    except grpc.RpcError:
        for watcher in watchers:
            watcher.cancel()
        raise
    run.log = read_log(members(), load, run.start + 1, mark, run.reader)
    for watcher in watchers:
        watcher.expect(run.log)
    end.set()
    deadline = time.monotonic() + load.progress_timeout
    for thread in watching:
        thread.join(deadline - time.monotonic())
    if run.start + 1 in run.log:  # The whole history still exists, so no compaction excuses a gap.
        for watch in run.watches:
            watch.compacted_ranges.clear()
    run.history = sorted((one for caller in callers for one in caller.history), key=lambda one: one.start)
    run.errors = sum((caller.errors for caller in callers), Counter[str]())
    run.new_errors = sum((caller.new_errors for caller in callers), Counter[str]())
    # A server may disconnect a slow reader, which then resumes.
    for watch in run.watches:
        (run.new_errors if watch.is_new else run.errors).update(watch.errors if watch is not slow else ())
    for watcher in watchers:
        watcher.cancel()
    check_stream_revisions(run, mark, lambda: current_revision(members(), load))
    return run


def check_stream_revisions(run: Run, known: int, read_revision: Callable[[], int]) -> None:
    """Check that no watch response was ahead of the store, which has at least reached the revision ``known``."""
    for stream in (stream for watch in filter(None, [*run.watches, run.reader]) for stream in watch.streams):
        if (highest := stream.highest_revision) > known:  # Clients in other namespaces also raise the revision.
            known = read_revision()
            if highest > known:
                stream.check_store_revision(known)


def _client_class(load: WorkloadConfig, number: int) -> type[Client]:
    if load.kubernetes:  # The older requests show whether a violation needs the new ones.
        return WatchCacheClient if load.uses_watch_cache and number % 3 != 2 else KubernetesClient
    return KubernetesClient if number % 4 == 3 else TransactionClient


def default_watchers(load: WorkloadConfig, start: int) -> list[WatchHistory]:
    """Return watchers that differ in their key range, their event filter, prev_kv and whether they reconnect."""
    one = load.prefix + b"1"
    return [
        WatchHistory("all keys", load.prefix, load.range_end, start, prev_kv=True),
        WatchHistory("all keys, reconnecting", load.prefix, load.range_end, start, prev_kv=True),
        WatchHistory("one key", one, b"", start, prev_kv=False),
        WatchHistory("one key, reconnecting", one, b"", start, prev_kv=True),
        WatchHistory("puts only", load.prefix, load.range_end, start, prev_kv=True, deletes=False),
        WatchHistory("deletes only, reconnecting", load.prefix, b"\0", start, prev_kv=True, puts=False),
    ]


def write_marker(connection: FailoverClient, load: WorkloadConfig, timeout: float = CALL_SECONDS) -> int:
    """Write the key that marks the end of the workload, and return the revision of that write.

    The function closes ``connection`` before it returns.
    """
    with closing(connection):
        # A watcher finishes only after a progress response, and etcd sends none while the watcher's start revision is
        # in the future. For example, if the workload ends at revision 50 and a watcher reconnects at revision 51, the
        # watcher would wait forever. This put creates revision 51.
        put = rpc_pb2.PutRequest(key=load.marker_key)
        if load.kubernetes:
            create = compare_and_swap_txn(put.key, 0, rpc_pb2.RequestOp(request_put=put))
            response = connection.call("KV/Txn", create, rpc_pb2.TxnResponse, timeout)
            if not response.succeeded:
                connection.checker.report(f"creation of {put.key.decode()}", Difference("succeeded", "True", "False"))
            return int(response.header.revision)
        return int(connection.call("KV/Put", put, rpc_pb2.PutResponse, timeout).header.revision)
