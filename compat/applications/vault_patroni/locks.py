"""Check whether Vault or Patroni holds its leader lock, by reading the lock's key in etcd."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Sequence
from typing import Any, NamedTuple

from .json_http import request
from .polling import wait_for


class LockKey(NamedTuple):
    """The etcd key that represents a held lock.

    If the lock is lost and acquired again, the new key has a different create revision.
    """

    create_revision: str
    lease: str


def call(urls: Sequence[str], path: str, body: object) -> dict[str, Any]:
    """Send a request to the members until one of them responds.

    Raises ScenarioFailed if no member returns a successful response within ``polling.WAIT_SECONDS``.
    """
    return wait_for(
        lambda: next(filter(None, (request("POST", f"{url}/v3/{path}", body) for url in urls)), None),
        f"etcd responds to {path}",
    )


def read_lock(urls: Sequence[str], prefix: str) -> LockKey | None:
    """Return the oldest key with the prefix, or None if nobody holds the lock."""
    first = prefix.encode()
    end = first[:-1] + bytes([first[-1] + 1])
    keys = {"key": b64encode(first).decode(), "range_end": b64encode(end).decode()}
    found = call(urls, "kv/range", {**keys, "sort_target": "CREATE", "sort_order": "ASCEND", "limit": 1}).get("kvs")
    return LockKey(found[0]["create_revision"], found[0]["lease"]) if found else None


def is_still_held(urls: Sequence[str], prefix: str, before: LockKey) -> bool:
    """Return whether an application still holds the same lock under ``prefix`` and is still renewing its lease.

    ``before`` is the lock's key from an earlier call to ``read_lock``. The function waits until it sees a renewal,
    because the key of a crashed application remains until its lease expires.
    """
    remaining: dict[str, int] = {}

    def outcome() -> str | None:
        lock = read_lock(urls, prefix)
        if lock is None or lock.create_revision != before.create_revision:
            return "lost"
        ttl = int(call(urls, "lease/timetolive", {"ID": lock.lease}).get("TTL", 0))
        previous, remaining[lock.lease] = remaining.get(lock.lease, ttl), ttl
        return "renewed" if ttl > previous else None

    return wait_for(outcome, f"the lease of {prefix} is renewed") == "renewed"
