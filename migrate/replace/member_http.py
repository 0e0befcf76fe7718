"""Query a member over HTTP for its time, its command line, and the members that it replicates to."""

from __future__ import annotations

import json
import time
from email.utils import parsedate_to_datetime
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import Any
from urllib.parse import urlsplit

from pyetcd.remote_cluster.client import Access

SECONDS = 2.0


def clock_offset(url: str, access: Access) -> float | None:
    """Return how many seconds a member's clock is ahead, to within half a second, or None if that is unknown."""
    connection = _connection(url, access)
    try:
        before = time.time()
        connection.request("GET", "/version")
        date = connection.getresponse().getheader("Date")
        after = time.time()
    except (OSError, HTTPException):
        return None
    finally:
        connection.close()
    if date is None:
        return None
    return parsedate_to_datetime(date).timestamp() + 0.5 - (before + after) / 2


def command_of(url: str, access: Access) -> list[str]:
    """Return a member's command line, or an empty list if the member does not report it."""
    found = _variables(url, access).get("cmdline")
    return [str(each) for each in found] if isinstance(found, list) else []


def raft_members(url: str, access: Access) -> frozenset[int]:
    """Return the IDs of the members that the leader at ``url`` replicates to, including its own ID.

    The result is empty if the leader does not report them.
    """
    raft = _variables(url, access).get("raft.status")
    progress = raft.get("progress") if isinstance(raft, dict) else None
    return frozenset(int(id, 16) for id in progress) if isinstance(progress, dict) else frozenset()


def _variables(url: str, access: Access) -> dict[str, Any]:
    """Return the variables from a member's /debug/vars, or an empty dictionary if they are unavailable."""
    connection = _connection(url, access)
    try:
        connection.request("GET", "/debug/vars")
        found = json.loads(connection.getresponse().read())
    except (OSError, HTTPException, ValueError):
        return {}
    finally:
        connection.close()
    return found if isinstance(found, dict) else {}


def _connection(url: str, access: Access) -> HTTPConnection:
    parts = urlsplit(url)
    host = parts.hostname or ""
    if parts.scheme != "https":
        return HTTPConnection(host, parts.port, timeout=SECONDS)
    return HTTPSConnection(host, parts.port, timeout=SECONDS, context=access.context())
