"""Judge a finished stress test without the checks that are newer than a baseline."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace

from ..additions import Addition
from ..response_checker import WELL_FORMED
from ..watch_stream_checker import STALE_PROGRESS
from .command import SLOW_READER, Run, as_unjudged_write, store_violations, watch_violations
from .history import CONFLICT, Operation


def findings_without(run: Run, missing: Collection[Addition]) -> set[str]:
    """Return the violated guarantees, and the descriptions of the request errors, that need no check in ``missing``."""
    found = {text for text, addition in run.origins if addition not in missing}
    history, watches, ignored = run.history, run.watches, []
    if Addition.NEW_KUBERNETES in missing:
        watches, ignored = [each for each in watches if each.name != SLOW_READER], [STALE_PROGRESS]
    else:
        found.update(*(findings_without(part, missing) for part in run.later_parts))
    if Addition.ALL_FIELDS in missing:
        history = _without_rare_requests(history)
    older = replace(run, history=history, watches=watches)
    found.update(
        store_violations(older), watch_violations(older, ignored), run.checker.violations if run.checker else ()
    )
    return {each for each in found if not (each.startswith(WELL_FORMED) and Addition.ALL_FIELDS in missing)}


def _without_rare_requests(history: list[Operation]) -> list[Operation]:
    return [
        as_unjudged_write(op) if op.is_rare else op
        for op in history
        if op.kind != CONFLICT and (not op.is_rare or op.has_written or op.result is None)
    ]
