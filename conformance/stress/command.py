"""Implement ``pyetcd conformance stress``, which checks linearizability and watches under concurrent clients."""

from __future__ import annotations

import argparse
import threading
import time
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import dataclass, field, replace
from math import ceil
from pathlib import Path

import grpc
from pyetcd.pb import rpc_pb2
from rich.console import Console

from ..case_format.case import Case
from ..case_format.requests import compare_and_swap_txn
from ..kubernetes_versions import NEW_GUARANTEE_SUFFIX, describe_coverage
from ..targets.target import ManagedTarget, Session, Target, created_by, remote_targets, restore_external_servers
from ..terminal import pluralize, terminal
from ..watch_stream_checker import STALE_PROGRESS
from ..wire.client import Credentials, connect, describe_error
from ..wire.probe_endpoint import ONLY_KUBERNETES, CannotTest, serves_only_kubernetes
from .history import Operation, WatchHistory, transaction_keys
from .ignored_versions import without_versions
from .kubernetes_workload import KubernetesClient, WatchCacheClient, kubernetes_watchers
from .linearizability import find_violation
from .paging import PagingClient
from .races import MAX_ROUNDS, ROUNDS_PER_SECOND, Races, WrongRaceResult
from .stalled_reader import StalledReader
from .watch_checker import GUARANTEES, RevisionLog, check_watch, find_log_inconsistency
from .workload import (
    CALL_SECONDS,
    LATE_EVENT_SECONDS,
    FailoverClient,
    TransactionClient,
    Watcher,
    WorkloadConfig,
    read_log,
)

ERROR_FREE, EXCLUSIVE = "error_free", "exclusive"
CHECKS = ("linearizable", EXCLUSIVE, ERROR_FREE, *GUARANTEES)
NEW_VERSION_SHARE = 0.2  # of the duration, in the Kubernetes profile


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
    races: int = 0  # the number of completed rounds of conflicting requests
    new_guarantees: set[str] = field(default_factory=set)  # those that the requests of Kubernetes 1.38 exercised


def stress(arguments: argparse.Namespace) -> int:
    """Run the stress test, and return the exit status: 0 if all guarantees held, or 1 after a violation.

    Raises CannotTest if the server cannot be tested. The command then exits with status 2.
    """
    target, addresses = _target(arguments)
    load = WorkloadConfig(arguments.clients, arguments.keys, arguments.seed, arguments.pause)
    with (
        restore_external_servers(target),
        closing(target.session(Case(Path("stress"), "stress", "", {}, [], []))) as session,
    ):
        with connect(session.address, session.credentials) as channel:
            is_limited = not arguments.full and serves_only_kubernetes(channel)
        load = replace(load, kubernetes=arguments.kubernetes or is_limited)
        if load.kubernetes and not arguments.kubernetes:
            terminal().print(ONLY_KUBERNETES)
        run, violations = check_concurrency(session, addresses or [session.address], load, arguments.seconds)
    return 0 if print_results(terminal(), run, violations) else 1


def check_concurrency(
    session: Session, addresses: Sequence[str], load: WorkloadConfig, seconds: float, has_old_baseline: bool = False
) -> tuple[Run, dict[str, list[str]]]:
    """Run the stress test, and return the violations.

    The Kubernetes profile ends with the requests of 1.38, whose violations get their own names. ``has_old_baseline``
    leaves out those requests, the slow readers and the check for decreasing progress, so that the baseline stays valid.
    """
    has_second_part = load.kubernetes and not has_old_baseline
    later = seconds * NEW_VERSION_SHARE * has_second_part
    first = replace(load, slow_readers=not has_old_baseline, allows_stale_progress=has_old_baseline)
    run, violations = _check_workload(session, addresses, first, seconds - later)
    if has_second_part:
        load = replace(load, uses_watch_cache=True, prefix=load.prefix[:-1] + b"-cached/")
        if run.watches and not any(watch.complete for watch in run.watches):  # That violation is already reported.
            load = replace(load, progress_timeout=LATE_EVENT_SECONDS)
        second, found = _check_workload(session, addresses, load, later)
        if texts := found.pop(STALE_PROGRESS.guarantee, None):  # This is often a rare race that affects all versions.
            violations.setdefault(STALE_PROGRESS.guarantee, texts)
        run.new_guarantees = {name + NEW_GUARANTEE_SUFFIX for name in exercised_guarantees(second) | set(found)}
        if second.errors.keys() - run.errors.keys():
            violations[ERROR_FREE + NEW_GUARANTEE_SUFFIX] = found[ERROR_FREE]
        violations |= {name + NEW_GUARANTEE_SUFFIX: texts for name, texts in found.items() if name not in violations}
    return run, violations


def _check_workload(
    session: Session, addresses: Sequence[str], load: WorkloadConfig, seconds: float
) -> tuple[Run, dict[str, list[str]]]:
    """Run the workload and the races, and return the violations. Without faults, any error is a violation."""
    created = created_by(session)
    created.keys.update(key for each in range(load.keys) for key in transaction_keys(load.prefix + b"%d" % each))
    created.keys.add(load.marker_key)
    run, violations = Run(0, kubernetes=load.kubernetes), {}
    stalled = None
    try:
        if load.slow_readers:
            start = current_revision(FailoverClient(addresses, session.credentials), load) + 1
            stalled = StalledReader(FailoverClient(addresses, session.credentials, small_window=True), load, start)
        with closing(PagingClient(load.clients, FailoverClient(addresses, session.credentials), load)) as pager:
            run = run_workload(addresses, session.credentials, load, lambda: pager.run_for(seconds))
        run.errors += pager.errors
        violations = find_violations(run)
        if pager.mismatch:
            violations.setdefault("linearizable", []).append(pager.mismatch)
        has_races = load.clients > 1 and not load.uses_watch_cache
        with closing(Races(addresses, session.credentials, load, created)) as races:
            for _ in range(min(MAX_ROUNDS, ceil(seconds * ROUNDS_PER_SECOND)) if has_races else 0):
                races.run_round()
                run.races += 1
        if stalled and run.log:  # Without a log, watches do not work at all.
            created.keys.update(stalled.keys)
            writer = FailoverClient(addresses, session.credentials)
            for name, text in stalled.check(stalled.fill_backlog(writer, run.log, seconds)).items():
                violations.setdefault(name, []).append(text)
    except WrongRaceResult as wrong:
        violations[EXCLUSIVE] = [str(wrong)]
    except grpc.RpcError as error:
        run.errors[f"a request failed with {describe_error(error)}"] += 1
    finally:
        if stalled:
            stalled.close()
    if run.errors:
        violations[ERROR_FREE] = [f"{text} ({pluralize(count, 'time')})" for text, count in run.errors.most_common()]
    return run, violations


def exercised_guarantees(run: Run) -> set[str]:
    """Return the guarantees that at least one operation of the run could have violated."""
    events = [event for watch in run.watches for response in watch.responses for event in response.events]
    is_log_usable = not find_log_inconsistency(run.log, {}, versions=not run.kubernetes)
    exercised = dict.fromkeys(GUARANTEES, bool(events)) | {
        "linearizable": is_log_usable and any(operation.result for operation in run.history),
        "log": bool(run.log),
        ERROR_FREE: bool(run.history),
        EXCLUSIVE: run.races > 0,
        "atomic": any(len(run.log.get(event.revision, ())) > 1 for event in events),
        "resumable": bool(events) and any(watch.resumed for watch in run.watches),
        "prev_kv": any(event.prev_kv for event in events),
    }
    return {name for name, is_exercised in exercised.items() if is_exercised}


def _target(arguments: argparse.Namespace) -> tuple[Target, list[str]]:
    """Return the server under test, and the addresses from ``--endpoint``. With ``--server``, there are no addresses.

    Raises CannotTest if the endpoints belong to different clusters, or if an endpoint cannot be tested. For example, an
    endpoint cannot be tested if it is unreachable or has an active alarm.
    """
    if arguments.server:
        return ManagedTarget(arguments.server, arguments.server), []
    urls = [url.strip() for url in arguments.endpoint.split(",") if url.strip()]
    targets = remote_targets(urls, arguments)
    clusters = {target.check(arguments.allow_dirty).mapping.cluster_id for target in targets}
    if len(clusters) > 1:
        raise CannotTest(
            f"the endpoints {arguments.endpoint} belong to different clusters. Pass the URLs of a single cluster"
        )
    return targets[0], [target.address for target in targets]


def run_workload(
    addresses: Sequence[str],
    credentials: Credentials | None,
    load: WorkloadConfig,
    during: Callable[[], None],
) -> Run:
    """Run clients and watchers against all members, and return their results with the store's revision history.

    Args:
        during: A callback that is called once the workload has started. The clients stop when the callback returns.
    """

    def members(first: int = 0, small_window: bool = False) -> FailoverClient:
        return FailoverClient(addresses, credentials, first, small_window)

    run = Run(current_revision(members(), load), kubernetes=load.kubernetes)
    kind = (WatchCacheClient if load.uses_watch_cache else KubernetesClient) if load.kubernetes else TransactionClient
    stop, end, last = threading.Event(), threading.Event(), [0]
    callers = [kind(number, members(number), load) for number in range(load.clients)]
    run.watches = (kubernetes_watchers if load.kubernetes else default_watchers)(load, run.start + 1)
    for watch in run.watches:
        watch.allows_stale_progress = load.allows_stale_progress
    watchers = [Watcher(one, members(at), load.seed + at, reconnects=at % 2 == 1) for at, one in enumerate(run.watches)]
    slow = WatchHistory(
        "slow reader",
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
    run.log = read_log(members(), load, run.start + 1, mark)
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
    # A server may disconnect a slow reader, which then resumes.
    run.errors.update(error for watch in run.watches if watch is not slow for error in watch.errors)
    for watcher in watchers:
        watcher.cancel()
    streams = [stream for watch in run.watches for stream in watch.streams if stream.highest_revision > mark]
    for stream in streams:  # Clients in other namespaces also raise the revision.
        stream.check_store_revision(current_revision(members(), load))
    return run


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


def current_revision(connection: FailoverClient, load: WorkloadConfig) -> int:
    """Return the current revision of the store. The function closes ``connection`` afterward."""
    with closing(connection):
        return int(
            connection.call("KV/Range", rpc_pb2.RangeRequest(key=load.prefix), rpc_pb2.RangeResponse).header.revision
        )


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
            return int(connection.call("KV/Txn", create, rpc_pb2.TxnResponse, timeout).header.revision)
        return int(connection.call("KV/Put", put, rpc_pb2.PutResponse, timeout).header.revision)


def find_violations(run: Run) -> dict[str, list[str]]:
    """Return the descriptions of all violations, keyed by the name of the violated guarantee.

    The special name ``log`` means that the store's revision history contradicts itself.
    """
    return store_violations(run) | watch_violations(run)


def store_violations(run: Run) -> dict[str, list[str]]:
    if impossible := find_log_inconsistency(run.log, {}, versions=not run.kubernetes):
        return {"log": [impossible]}
    history, log = without_versions(run.history, run.log) if run.kubernetes else (run.history, run.log)
    message = find_violation(history, log)
    return {"linearizable": [message]} if message else {}


def watch_violations(run: Run) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for watch in run.watches:
        if not watch.complete and watch.start <= run.last:
            found.setdefault("bookmarkable", []).append(
                f"watcher {watch.name!r}: no progress notification reached revision {run.last}"
            )
        for name, message in check_watch(watch, run.log, run.last, run.compacted).items():
            found.setdefault(name, []).append(f"watcher {watch.name!r}: {message}")
    return found


def print_results(console: Console, run: Run, violations: dict[str, list[str]]) -> bool:
    """Print the results, and return whether all guarantees held."""
    unknown = sum(1 for operation in run.history if operation.result is None)
    resumed = sum(watch.resumed for watch in run.watches)
    lines = [
        f"{len(run.history)} operations ({unknown} with an unknown outcome), {len(run.log)} revisions, "
        f"{len(run.watches)} watchers, {resumed} watch reconnections"
    ]
    exercised = exercised_guarantees(run)
    new_failures = sorted(run.new_guarantees & set(violations))
    for name in (*CHECKS, "log", *new_failures):
        state = "yes" if name in exercised else "not checked"
        messages = violations.get(name, [])
        if name != "log" or messages:
            lines.append(f"{name}: {'NO: ' + '; '.join(messages[:5]) if messages else state}")
    verdict = (
        f"FAIL: Violated guarantees: {', '.join(violations)}" if violations else "PASS: All checked guarantees held"
    )
    profile = "requests that Kubernetes does not use, " if run.kubernetes else ""
    versions = f" {describe_coverage(True, True, len(violations), len(new_failures))}" if run.kubernetes else ""
    lines.append(
        f"{verdict}.{versions} Not tested: {profile}lease expiry, compaction, authentication, fault injection."
    )
    console.print("\n".join(lines))
    return not violations
