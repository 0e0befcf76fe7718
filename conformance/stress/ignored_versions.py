"""Hide key versions from the linearizability check, because the Kubernetes API server does not read them."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from .history import ObservedEvent, Operation, Pair
from .watch_checker import RevisionLog


def without_versions(history: list[Operation], log: RevisionLog) -> tuple[list[Operation], RevisionLog]:
    """Return copies in which every key has version 0."""

    def clear(value: Any) -> Any:
        if isinstance(value, Pair):
            return replace(value, version=0)
        if isinstance(value, ObservedEvent):
            return replace(value, pair=clear(value.pair), prev_kv=clear(value.prev_kv))
        return type(value)(map(clear, value)) if isinstance(value, (tuple, list)) else value

    return [replace(each, result=clear(each.result)) for each in history], {at: clear(log[at]) for at in log}
