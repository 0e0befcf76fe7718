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


Result = tuple[RecoveryAction, str]
"""An action, and its reason or a note for the user."""


class RecoveryOutcome(NamedTuple):
    """The result of recovering one etcd key or Kubernetes object.

    ``detail`` gives the reason for the action, or a note for the user, such as that a Service has a new cluster IP.
    """

    action: RecoveryAction
    name: str
    detail: str = ""
