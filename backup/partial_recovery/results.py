"""The types that describe the result of recovering one key or one Kubernetes object."""

from __future__ import annotations

from enum import StrEnum
from typing import NamedTuple


class RecoveryAction(StrEnum):
    """The action that a recovery takes for one key or object. The values appear in the text and JSON output."""

    CREATE = "create"
    OVERWRITE = "overwrite"
    REBIND = "rebind"
    UNCHANGED = "unchanged"
    SKIP = "skip"
    FAIL = "fail"


class RecoveryOutcome(NamedTuple):
    """The action for one key or object. ``detail`` gives the reason, or says what the user must know."""

    action: RecoveryAction
    name: str
    detail: str = ""
