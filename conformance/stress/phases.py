"""Run the phases of the stress test, and combine their violations."""

import re
from collections.abc import Sequence
from contextlib import closing
from dataclasses import replace
from functools import partial
from itertools import filterfalse
from math import ceil

import grpc

from ..kubernetes_versions import NEW_GUARANTEE_SUFFIX
from ..response_checker import WELL_FORMED, ResponseChecker
from ..targets.target import Session, created_by
from ..terminal import pluralize
from ..wire.client import describe_error
from .history import LEASES, LIST_COUNT, transaction_keys
from .history_replay import find_omitted_write
from .mixed.workload import MixedWorkload
from .paging import PagingClient
from .races import EXCLUSIVE, MAX_ROUNDS, ROUNDS_PER_SECOND, Races, WrongRaceResult
from .recorded_run import Run, run_workload
from .stalled_reader import StalledReader
from .version_evidence import confirm_version, merge_violations
from .violations import ERROR_FREE, as_lists, exercised_guarantees, find_violations, later_violations
from .workload import LATE_EVENT_SECONDS, FailoverClient, WorkloadConfig, current_revision

_FOLLOWS_FROM_COUNT = re.compile(r"RangeResponse (count|more|kvs): ")
NEW_VERSION_SHARE = 0.2  # of the duration, in the Kubernetes profile


def check_concurrency(
    session: Session, addresses: Sequence[str], load: WorkloadConfig, seconds: float
) -> tuple[Run, dict[str, list[str]]]:
    """Run the stress test, and return the violations. The Kubernetes profile adds the requests of 1.38 at the end."""
    later = seconds * NEW_VERSION_SHARE * load.kubernetes
    run, violations = _check_workload(session, addresses, replace(load, slow_readers=True), seconds - later)
    if not load.kubernetes:
        return run, violations
    if run.watches and not any(watch.complete for watch in run.watches):  # That violation is already reported.
        load = replace(load, progress_timeout=LATE_EVENT_SECONDS)
    load, observed = replace(load, uses_leases=run.has_leases), set(violations)

    def add_new_requests(suffix: bytes) -> dict[str, list[str]]:
        mixed = replace(load, uses_watch_cache=True, prefix=load.prefix[:-1] + suffix)
        part, found = _check_workload(session, addresses, mixed, later)
        run.new_guarantees |= {name + NEW_GUARANTEE_SUFFIX for name in exercised_guarantees(part)}
        run.errors += part.errors
        run.new_errors += part.new_errors
        observed.update(found)
        return found

    violations = merge_violations(violations, add_new_requests(b"-cached/"))
    distinct = [ERROR_FREE + NEW_GUARANTEE_SUFFIX] * bool(run.new_errors.keys() - run.errors.keys())
    violations = confirm_version(violations, partial(add_new_requests, b"-again/"), distinct)
    run.unconfirmed = violations.keys() - observed
    run.new_guarantees |= {name for name in violations if name.endswith(NEW_GUARANTEE_SUFFIX)}
    if ERROR_FREE + NEW_GUARANTEE_SUFFIX not in violations:
        run.errors += run.new_errors
    return run, violations


def _check_workload(
    session: Session, addresses: Sequence[str], load: WorkloadConfig, seconds: float
) -> tuple[Run, dict[str, list[str]]]:
    """Run the workload and the races, and return the violations. Without faults, any error is a violation."""
    created = created_by(session)
    created.keys.update(key for each in range(load.keys) for key in transaction_keys(load.prefix + b"%d" % each))
    created.keys.update([load.marker_key, *map(load.own_key, range(load.clients))])
    run, violations = Run(0, kubernetes=load.kubernetes), dict[str, list[str]]()
    stalled, checker = None, ResponseChecker(load.kubernetes)
    members = partial(FailoverClient, addresses, session.credentials, checker=checker)
    try:
        if load.slow_readers:
            stalled = StalledReader(members(small_window=True), load, current_revision(members(), load) + 1)
        with closing(PagingClient(load.clients, members(), load)) as pager:
            run = run_workload(addresses, session.credentials, load, lambda: pager.run_for(seconds), checker)
        run.errors += pager.errors
        run.history += pager.history
        if run.log and not run.has_wrong_replay:
            run.omitted_write = find_omitted_write(run.history, run.log, members)
            run.log = run.with_previous_pairs(run.log)
        has_races = load.clients > 1 and not load.uses_watch_cache
        with closing(Races(addresses, session.credentials, load, created, checker)) as races:
            try:
                for _ in range(min(MAX_ROUNDS, ceil(seconds * ROUNDS_PER_SECOND)) if has_races else 0):
                    races.run_round()
                    run.races += 1
            finally:
                violations = {EXCLUSIVE: races.rare_failures[:1]} if races.rare_failures else {}
                violations |= {LEASES: [races.missing_id]} if races.missing_id else {}
                run.errors += races.rare_errors
                run.has_leases = not (races.missing_id or races.rare_errors)
        if (
            stalled and run.log and run.reader and not run.has_wrong_replay
        ):  # Without a log, watches do not work at all.
            created.keys.update(stalled.keys)
            log = run.with_previous_pairs(stalled.fill_backlog(members(), run.log, seconds, run.reader))
            if not run.has_wrong_replay:  # The same reader has replayed the backlog.
                violations |= as_lists(stalled.check(log, lambda: current_revision(members(), load)))
                violations |= later_violations(run, log, races.writes + stalled.writes)
    except WrongRaceResult as wrong:
        violations.setdefault(EXCLUSIVE, []).append(str(wrong))
    except grpc.RpcError as error:
        run.errors[f"a request failed with {describe_error(error)}"] += 1
    finally:
        if stalled:
            stalled.close()
    violations = merge_violations(find_violations(run), violations)
    if run.reader:
        run.errors.update(run.reader.errors)
    if run.log:  # Otherwise, writes or watches do not work at all.
        suffix = NEW_GUARANTEE_SUFFIX * load.uses_watch_cache  # ``confirm_version`` decides whether it stays.
        for name, text in _check_mixed_workload(session, addresses, load, seconds, run).items():
            earlier = "resumable" if name == "reliable" and "resumable" in violations else name
            violations.setdefault(earlier if earlier in violations else name + suffix, []).append(text)
    if LIST_COUNT in violations:
        others = list(filterfalse(_FOLLOWS_FROM_COUNT.match, violations.pop(WELL_FORMED, ())))
        violations |= {WELL_FORMED: others} if others else {}
    for name, errors in ((ERROR_FREE, run.errors), (ERROR_FREE + NEW_GUARANTEE_SUFFIX, run.new_errors)):
        if errors:
            violations[name] = [f"{text} ({pluralize(count, 'time')})" for text, count in errors.most_common()]
    return run, violations


def _check_mixed_workload(
    session: Session, addresses: Sequence[str], load: WorkloadConfig, seconds: float, run: Run
) -> dict[str, str]:
    """Add the result to ``run``, and return its violations."""
    workload = MixedWorkload(session, list(addresses), replace(load, uses_leases=load.uses_leases and run.has_leases))
    run.mixed = workload.run(seconds, fills_table=load.fills_table and run.has_leases and not load.uses_watch_cache)
    (run.new_errors if load.uses_watch_cache else run.errors).update(run.mixed.errors)
    return run.mixed.violations
