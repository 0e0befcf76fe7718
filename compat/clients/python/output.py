"""Print the observations of a Python test program in the output protocol of compat/README.md."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Awaitable, Callable
from typing import Any

HOST, _, PORT = os.environ["COMPAT_ENDPOINT"].partition(":")
NUMBER = re.compile(r"\b[1-9][0-9]{15,19}\b")
NOT_RANDOM = {"14841639068965178418", "10276657743932975437"}
"""The cluster ID and the member ID, which are equal on both servers. Other long numbers, such as lease IDs, vary."""


def say(feature: str, *values: object) -> None:
    """Print one line of test output for comparison between the servers, with long random numbers masked."""
    text = " ".join(value if isinstance(value, str) else repr(value) for value in values).replace("\n", "\\n")
    print(f"{feature}: {NUMBER.sub(lambda found: found[0] if found[0] in NOT_RANDOM else 'ID', text)}", flush=True)


def refused(feature: str, what: str, call: Callable[[], object]) -> None:
    """Make a call that should fail, and print its error."""
    try:
        say(feature, what, "gave", call())
    except Exception as error:
        say(feature, what, "refused:", describe(error))


async def refused_async(feature: str, what: str, call: Awaitable[object]) -> None:
    try:
        say(feature, what, "gave", await call)
    except Exception as error:
        say(feature, what, "refused:", describe(error))


def describe(error: BaseException) -> str:
    """Describe an error and its causes, including any gRPC status."""
    seen: list[str] = []
    current: Any = error
    while current is not None and len(seen) < 4:
        description = type(current).__name__
        if callable(getattr(current, "code", None)) and callable(getattr(current, "details", None)):
            description += f" {current.code()} {current.details()}"
        elif text := getattr(current, "detail_text", None) or str(current):
            description += f" {text[:200]}" if "RpcError" not in text and "terminated with" not in text else ""
        seen.append(description)
        current = current.__cause__ or current.__context__
    return " < ".join(seen)


def restart() -> None:
    """Ask the runner to restart the server with the same data, and wait until the restart has finished."""
    print("!restart", flush=True)
    sys.stdin.readline()
