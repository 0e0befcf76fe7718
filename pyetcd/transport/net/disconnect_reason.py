"""Describes why a connection was lost, from the reason that Twisted passes to protocols."""

from __future__ import annotations

from typing import Any

from twisted.internet.error import ConnectionDone


def describe_cause(reason: Any) -> str:
    """Return a short description of the cause, or an empty string if the peer closed the connection cleanly."""
    if reason is None or reason.check(ConnectionDone):
        return ""
    return " ".join(map(str, reason.value.args)) or "connection lost"
