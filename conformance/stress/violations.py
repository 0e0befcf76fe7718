"""Find the guarantees that a run of the stress test has exercised and violated."""

from dataclasses import replace

from ..kubernetes_fields import NOT_READ
from ..kubernetes_versions import NEW_GUARANTEE_SUFFIX
from ..response_checker import WELL_FORMED
from .conflicts import find_false_conflict
from .history import LEASES, LIST_COUNT, NEVER, OLD_REVISIONS, Operation, Write
from .history_replay import NEEDS_REPLAY
from .ignored_versions import without_versions
from .linearizability import find_violation, locate_violation
from .races import EXCLUSIVE
from .recorded_run import Run
from .version_evidence import merge_violations
from .watch_checker import GUARANTEES, RevisionLog, check_watch, find_log_inconsistency, find_missing_write

ERROR_FREE = "error_free"
CHECKS = ("linearizable", OLD_REVISIONS, LIST_COUNT, LEASES, EXCLUSIVE, ERROR_FREE, WELL_FORMED, *GUARANTEES)


def as_lists(violations: dict[str, str]) -> dict[str, list[str]]:
    return {name: [text] for name, text in violations.items()}


def later_violations(run: Run, log: RevisionLog, writes: list[Write]) -> dict[str, list[str]]:
    """Check the revisions of ``writes``, which followed the workload, unless the earlier history is already wrong."""
    if find_log_inconsistency(run.log, {}, versions=not run.kubernetes):
        return {}
    if missing := find_missing_write(log, writes):
        return {"reliable": [missing]}
    impossible = find_log_inconsistency(log, {}, versions=not run.kubernetes)
    return {"log": [impossible]} if impossible else {}


def exercised_guarantees(run: Run) -> set[str]:
    """Return the guarantees that at least one operation of the run could have violated."""
    events = [event for watch in run.watches for response in watch.responses for event in response.events]
    is_log_usable = not find_log_inconsistency(run.log, {}, versions=not run.kubernetes)
    exercised = dict.fromkeys(GUARANTEES, bool(events)) | {
        "linearizable": is_log_usable and any(operation.result for operation in run.history),
        "log": bool(run.log),
        ERROR_FREE: bool(run.history),
        WELL_FORMED: bool(run.history and run.checker),
        EXCLUSIVE: run.races > 0,
        "atomic": any(len(run.log.get(event.revision, ())) > 1 for event in events),
        "resumable": bool(events) and any(watch.resumed for watch in run.watches),
        "prev_kv": any(event.prev_kv for event in events),
    }
    checked = {name for name, is_exercised in exercised.items() if is_exercised} | run.mixed.checked
    return checked - NEEDS_REPLAY if run.has_wrong_replay else checked


def find_violations(run: Run) -> dict[str, list[str]]:
    """Return the descriptions of all violations, keyed by the name of the violated guarantee.

    The special name ``log`` means that the store's revision history contradicts itself. A name has the suffix of
    Kubernetes 1.38 if the wrong response belongs to a request that only this version sends.
    """
    return store_violations(run) | response_violations(run)


def response_violations(run: Run) -> dict[str, list[str]]:
    """Return the violations that leave the store usable: those of watches and of malformed responses."""
    return merge_violations(watch_violations(run), run.checker.violations if run.checker else {})


def store_violations(run: Run) -> dict[str, list[str]]:
    if run.has_wrong_replay:
        return {}
    if impossible := find_log_inconsistency(run.log, {}, versions=not run.kubernetes):
        return {"log": [impossible]}
    history, log = without_versions(run.history, run.log) if run.kubernetes else (run.history, run.log)
    found, complete = {}, history
    history = [without_count(op) for op in history if op.start != -NEVER]  # Only a read of the past has no start.
    message, suspects = locate_violation(history, log, run.last)
    if any(op.is_new for op in suspects):  # This violation must not hide one of the older requests.
        found["linearizable" + NEW_GUARANTEE_SUFFIX] = [message]
        history = [as_unjudged_write(op) if op.is_new else op for op in history]
        message, _ = locate_violation(history, log, run.last)
    if message := message or find_false_conflict(history, log):
        found["linearizable"] = [message]
    if not found and complete != history:
        if message := find_violation(list(map(without_count, complete)), log):
            found[OLD_REVISIONS] = [message]
        elif message := find_violation(complete, log):
            found[LIST_COUNT] = [message]
    return found


def without_count(op: Operation) -> Operation:
    return replace(op, result=(*op.result[:2], None)) if op.selection and op.result else op


def as_unjudged_write(op: Operation) -> Operation:
    """Remove the response and the comparison, so that the write can only explain its event."""
    return replace(op, kind="put" if op.kind == "cas" else op.kind, result=None, end=NEVER)


def watch_violations(run: Run) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {"reliable": [run.omitted_write]} if run.omitted_write else {}
    if run.lacking_previous:
        found["prev_kv"] = [run.lacking_previous]
    for watch in filter(None, [*run.watches, run.reader]):
        suffix = NEW_GUARANTEE_SUFFIX * watch.is_new
        if not watch.complete and watch.start <= run.last:
            found.setdefault("bookmarkable" + suffix, []).append(
                f"watcher {watch.name!r}: no progress notification reached revision {run.last}"
            )
        log = None if run.has_wrong_replay else run.log
        for name, message in check_watch(watch, log, run.last, run.compacted).items():
            found.setdefault(name + suffix, []).append(f"watcher {watch.name!r}: {message}")
    return found


def summarize(messages: list[str], limit: int) -> str:
    """Join the first messages. Those about fields that Kubernetes does not read come last."""
    return "; ".join(sorted(messages, key=lambda each: each.endswith(NOT_READ))[:limit])
