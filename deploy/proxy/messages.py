"""Errors and log lines for the operator."""

from __future__ import annotations

from contextlib import suppress


class ProxyError(Exception):
    """A failure whose message is meant for the operator."""


def log(text: str) -> None:
    with suppress(OSError):  # A closed terminal or pipe must not turn a finished route into a failure.
        print(text, flush=True)
