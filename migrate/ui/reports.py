"""The human-readable output of the ``pyetcd migrate`` commands.

On a terminal, the output is an aligned table. Otherwise, the output has one ``name: value`` line for each field, and
the names are the same as in the JSON output. In both formats, a nested value is described in words instead of being
printed as JSON.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from typing import Any

from pyetcd.command_line.plurals import pluralize

from ..formatting import (
    abridge_warning,
    format_changed_cluster,
    format_copy,
    format_duration,
    format_past,
    format_size,
    format_time,
    format_verification,
)
from ..preflight.results import BLOCKER

Result = dict[str, Any]
Fields = Mapping[str, tuple[str, Callable[[Any], str]]]
"""The label and the formatter of each field that a table shows. A field whose text is empty is omitted."""
TIMES = ("started", "finished", "synced_at", "last_error_at")
STATES = {
    "planned": "the initial copy has not started",
    "copying": "copying the data of the source",
    "following": "replicating from the source",
    "stalled": "replication has failed, and is being retried",
    "stopped": "nothing is being replicated",
    "cutting over": "making {target} the primary",
    "reversing": "{target} is the primary and replicates to the old cluster",
    "done": "{target} is the primary, and the migration is complete",
    "failed": "the initial copy failed",
}
COPIES_AGAIN = ", so after a rollback, the new member must copy the old cluster's data again"
DIFFERENCES = {"missing": "missing from {target}", "extra": "only in {target}", "different": "different"}


def table(rows: Iterable[tuple[str, str]]) -> str:
    """Align labels and values in two columns. Rows without a value are omitted."""
    shown = [(label, text) for label, text in rows if text]
    width = max((len(label) for label, _ in shown), default=0) + 2
    return "\n".join(f"  {label:{width}}{text}".replace("\n", "\n  " + " " * width) for label, text in shown)


def paragraphs(*parts: str) -> str:
    return "\n\n".join(filter(None, parts))


def field_rows(result: Result, fields: Fields) -> list[tuple[str, str]]:
    """Return the labels and texts that both the terminal and the web UI show."""
    return [(label, text(result[name])) for name, (label, text) in fields.items() if name in result]


def format_fields(result: Result, fields: Fields, *, terminal: bool) -> str:
    """Format a command's result as a table if ``terminal`` is true, and otherwise as ``name: value`` lines.

    ``fields`` maps the name of a field to its label in the table and the function that formats its value.
    """
    if terminal:
        return table(field_rows(result, fields))
    return "\n".join(f"{name}: {line}" for name in result for line in _plain(name, result[name], fields).splitlines())


def _plain(name: str, value: Any, fields: Fields) -> str:
    if name in TIMES:
        return format_time(value)
    if isinstance(value, (str, int, float)):
        return str(value)
    return fields[name][1](value) if name in fields else ""


def _number(value: int) -> str:
    return f"{value:,}"


def _addresses(value: Any) -> str:
    return ", ".join(value) if isinstance(value, list) else ""  # The state file of an export has other values here.


def _hashes(found: Result) -> str:
    if found["equal"] is None:
        return f"not compared: {found['reason']}"
    return f"{'equal' if found['equal'] else 'DIFFERENT'} at revision {found['revision']}"


# -- status -----------------------------------------------------------------------------------------------------------


def _reverse(reverse: Result, target: str = "the new member", if_diverged: str = COPIES_AGAIN) -> str:
    parts = [f"the old cluster is {pluralize(reverse['lag_revisions'], 'revision')} behind"]
    if "last_error" not in reverse:
        parts.append(
            f"the old cluster and {target} have the same history and revision numbers"
            if reverse["lockstep"]
            else f"the revision numbers of the old cluster and {target} have diverged{if_diverged}"
        )
    if "foreign_writes" in reverse:
        parts.append(f"clients have made {pluralize(reverse['foreign_writes'], 'write')} directly to the old cluster")
    return "; ".join(parts)


def _operation_summary(report: Result) -> str:
    pause = f", writes paused for {report['pause_ms']} ms" if "pause_ms" in report else ""
    hashes = "; the hashes were DIFFERENT afterward" if report.get("hash_after", {}).get("equal") is False else ""
    late = f"; late writes to {pluralize(len(report['late_keys']), 'key')} are MISSING" if "late_keys" in report else ""
    late += "; the check for late writes to kine has NOT finished" if report.get("late_writes_unchecked") else ""
    forced = "forced " if "forced" in report else ""
    return f"{forced}at revision {report['revision']}, {format_past(report['at'])}{pause}{hashes}{late}"


def _lockstep_end(end: Result) -> str:
    return f"after revision {end['revision']}, {format_past(end['at'])}: {end['reason']}"


def _stalls(stalls: list[Result]) -> str:
    return "\n".join(f"{each['what']}, since {format_past(each['since'])}: {each['why']}" for each in stalls)


def _state(state: str, target: str = "this member") -> str:
    return f"{state} ({STATES[state].format(target=target)})"


STATUS: Fields = {
    "state": ("State", _state),
    "running": ("Process", lambda _: "not running"),
    "errors": ("ERROR", "\n".join),
    "changed_clusters": ("ERROR", lambda changes: "\n".join(map(format_changed_cluster, changes))),
    "unavailable": ("Unavailable", "\n".join),
    "source": ("Source", _addresses),
    "target": ("Target", _addresses),
    "prefix": ("Prefix", str),
    "serves": ("Client URLs", _addresses),
    "copy": ("Copy", lambda copy: f"{copy['what']} {format_copy(copy)}"),
    "waiting_for": ("Waiting for", "\n".join),
    "member_scripts": ("Member scripts", "\n".join),
    "restore_commands": ("Restore with", "\n".join),
    "revision": ("Revision", str),
    "position": ("Revision", str),
    "source_revision": ("Source revision", str),
    "lag_revisions": ("Lag", lambda lag: pluralize(lag, "revision")),
    "lag_seconds": ("Lag in time", "{:.1f} s".format),
    "lag_trend": ("Lag trend", str),
    "synced_at": ("Last in sync", format_past),
    "lockstep": ("Same revisions", lambda same: "yes" if same else "no"),
    "lockstep_warning": ("Warning", str),
    "lockstep_end": ("Lockstep ended", _lockstep_end),
    "leases": ("Leases", _number),
    "foreign_keys": ("Keys of other clients", _number),
    "replaced_keys": ("Values in replaced.jsonl", _number),
    "not_carried": ("Not exported", "\n".join),
    "verify": ("Verification", format_verification),
    "cutover": ("Last cutover", _operation_summary),
    "rollback": ("Last rollback", _operation_summary),
    "reverse": ("Replication", _reverse),
    "old_cluster": ("Old cluster", str),
    "proxy": ("Proxy", lambda proxy: " on ".join(filter(None, (proxy["directory"], proxy["hosts"])))),
    "route_error": ("ERROR", str),
    "stands_still": ("Stalled", _stalls),
    "suspended": ("Suspended", str),
    "warnings": ("Warnings at startup", lambda texts: "\n".join(map(abridge_warning, texts))),
    "failure": ("Failure", str),
    "last_error": ("Last error", str),
    "last_error_at": ("Last error time", format_past),
}


def status_fields(status: Result) -> Fields:
    fields = dict(STATUS)
    if "target" in status:
        fields["state"] = "State", partial(_state, target="the target")
        fields["reverse"] = "Replication", partial(_reverse, target="the target", if_diverged="")
    if "restore_commands" in status:
        fields["state"] = "State", "{} (waiting until you have restored and started the target)".format
    return fields


def format_status(status: Result, *, terminal: bool) -> str:
    reverse = status.get("reverse", {})
    status = status | {name: reverse[name] for name in ("lockstep_warning", "lockstep_end") if name in reverse}
    if "errors" in status:  # These two errors have their own fields.
        shown = {*map(format_changed_cluster, status.get("changed_clusters", ())), status.get("route_error")}
        status["errors"] = [each for each in status["errors"] if each not in shown]
    return format_fields(status, status_fields(status), terminal=terminal)


# -- verification -----------------------------------------------------------------------------------------------------


def _keys(target: str, keys: Result) -> str:
    found = ", ".join(
        f"{keys[kind]:,} {text.format(target=target)}" for kind, text in DIFFERENCES.items() if keys[kind]
    )
    return f"{keys['compared']:,} compared, {found or 'all equal'}"


def _leases(target: str, leases: Result) -> str:
    ids = {kind: ", ".join(f"{each:x}" for each in leases.get(kind, ())) for kind in DIFFERENCES}
    found = "; ".join(f"{DIFFERENCES[kind].format(target=target)}: {text}" for kind, text in ids.items() if text)
    if "reason" in leases:
        return f"not compared: {leases['reason']}"
    return f"{leases['compared']:,} compared, {found or 'all equal'}"


def _auth(auth: Result) -> str:
    if "reason" in auth:
        return f"not compared: {auth['reason']}"
    details = "".join(f"\n{each}" for each in auth.get("differences", ()))
    return f"{pluralize(auth['users'], 'user')}, {'equal' if auth['equal'] else 'DIFFERENT'}{details}"


def _compared_side(outcome: Result) -> str:
    return "the target" if "differences" in outcome["auth"] else "the mirror"


def verification_fields(outcome: Result) -> Fields:
    return {
        "keys": ("Keys", partial(_keys, _compared_side(outcome))),
        "hash": ("History hashes", _hashes),
        "leases": ("Leases", partial(_leases, _compared_side(outcome))),
        "auth": ("Users and roles", _auth),
    }


def format_verification_result(outcome: Result, *, terminal: bool) -> str:
    target, fields = _compared_side(outcome), verification_fields(outcome)
    samples = table(_sample(target, each) for each in outcome["keys"]["samples"])
    verdict = f"passed: {target} matches" if outcome["passed"] else f"FAILED: {target} differs from"
    return paragraphs(
        format_fields(outcome, fields, terminal=terminal),
        samples and f"Examples of the differences:\n{samples}",
        format_warnings(outcome),
        f"Verification {verdict} the source.",
    )


def _sample(target: str, sample: Result) -> tuple[str, str]:
    names = {"source": "the source", "mirror": target}
    sides = (f"revision {sample[side]['mod_revision']} in {name}" for side, name in names.items() if sample[side])
    return DIFFERENCES[sample["kind"]].format(target=target), f"{sample['key']} ({', '.join(sides)})"


# -- cutover, rollback and stop ---------------------------------------------------------------------------------------

OPERATION_FIELDS: Fields = {
    "revision": ("Revision", str),
    "bumped_revision": ("Bumped revision", str),
    "pause_ms": ("Write pause", "{} ms".format),
    "hold_ms": ("Clients waited", "{} ms".format),
    "hash": ("History hashes", _hashes),
    "hash_after": ("Hashes afterward", _hashes),
    "leases": ("Leases", _number),
    "fence": ("Fence", str),
    "old_cluster": ("Old cluster", str),
}


def format_dry_run(operation: str, plan: Result) -> str:
    """Format the dry run of a cutover or a rollback. The last line says whether the operation is possible."""
    steps = "\n".join(f"  {number}. {step}" for number, step in enumerate(plan.get("steps", ()), 1))
    conditions = table(("ok" if each["met"] else "BLOCKED", each["text"]) for each in plan["conditions"])
    if plan["obstacles"]:
        verdict = f"The {operation} is blocked: {'; '.join(plan['obstacles'])}."
    else:
        verdict = f"The {operation} is possible{', but read the warnings first' * bool(plan.get('warnings'))}."
    return paragraphs(
        steps and f"Steps:\n{steps}",
        f"Preconditions:\n{conditions}",
        format_warnings(plan),
        format_errors(plan),
        f"This dry run changed nothing. {verdict}",
    )


def format_warnings(result: Result) -> str:
    listed = "\n".join(f"  - {warning}." for warning in result.get("warnings", ()))
    return listed and f"Warnings:\n{listed}"


def format_errors(result: Result) -> str:
    """Format the dangers that a command could neither correct nor refuse."""
    blockers = [each["text"] for each in result.get("findings", ()) if each["level"] == BLOCKER]
    return "\n".join(f"Error: {text}." for text in blockers if text not in result.get("obstacles", ()))


# -- the copy ---------------------------------------------------------------------------------------------------------


def format_summary(summary: Result) -> str:
    """Format a table that shows how much data was copied and how long the copy took.

    ``summary`` is the result of ``status.summarize_data``, with the duration in an additional ``seconds`` field.
    """
    return table(_summary_rows(summary))


def _summary_rows(summary: Result) -> Iterator[tuple[str, str]]:
    yield "Keys", _number(summary["keys"])
    yield "Size", f"{format_size(summary['bytes'])} ({summary['bytes']:,} bytes)"
    yield "Revision", str(summary["revision"])
    yield "Leases", _number(summary["leases"])
    yield "Users", f"{summary['users']:,} (authentication is {'enabled' if summary['auth_enabled'] else 'disabled'})"
    yield "Time", f"{summary['seconds']:.1f} s" if summary["seconds"] < 60 else format_duration(summary["seconds"])
