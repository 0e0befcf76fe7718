"""Converts the ``reason`` argument of Twisted's ``connectionLost`` to readable text."""

from __future__ import annotations

from typing import Any

from twisted.internet.error import ConnectionDone


def describe_cause(reason: Any) -> str:
    """Return a short description of why a connection ended, or "" if the connection was closed cleanly."""
    if reason is None or reason.check(ConnectionDone):
        return ""
    return " ".join(map(str, reason.value.args)) or "connection lost"
