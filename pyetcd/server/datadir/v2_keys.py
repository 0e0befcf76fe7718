"""Finds the keys and users of etcd's v2 API, which exist only in Raft's snapshot and log."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime
from math import inf

from pyetcd.consensus.raft.wal_records import Entry, EntryType
from pyetcd.state.apply.v2_requests import FIRST_BYTE, v2_fields, v2_request
from pyetcd.state.cluster.v2_store import v2_leaves

_KEYS = "/1"
_CLIENT_DATA = (f"{_KEYS}/", "/2/users/", "/2/roles/")
_DIR, _PREVIOUS_VALUE, _PREVIOUS_INDEX, _PREVIOUS_EXISTS, _EXPIRATION, _RECURSIVE = 5, 6, 7, 8, 9, 12


def v2_keys(snapshot: bytes, entries: Iterable[Entry], now: float) -> list[str]:
    """Return the v2 keys that may exist at the Unix time ``now``, given a snapshot's data and the later entries.

    Conditions are not evaluated. A conditional write counts as applied, and a conditional deletion does not.
    """
    expiry = {leaf["Path"]: _parse_expiry(leaf.get("ExpireTime")) for leaf in v2_leaves(snapshot)}
    for entry in entries:
        if entry.type == EntryType.NORMAL and entry.data[:1] < FIRST_BYTE:
            _apply(expiry, entry)
    return sorted(key.removeprefix(_KEYS) for key, end in expiry.items() if key.startswith(_CLIENT_DATA) and end > now)


def _parse_expiry(text: str | None) -> float:
    return datetime.fromisoformat(text).timestamp() if text and not text.startswith("0001") else inf


def _apply(expiry: dict[str, float], entry: Entry) -> None:
    method, path, _ = v2_request(entry.data) or ("", "", "")
    request = v2_fields(entry.data)
    is_conditional = request.get(_PREVIOUS_VALUE) or request.get(_PREVIOUS_INDEX) or _PREVIOUS_EXISTS in request
    if method in ("PUT", "POST") and not request.get(_DIR):
        key = path if method == "PUT" else f"{path}/*"  # etcd chooses the name of a posted key.
        end = int(request.get(_EXPIRATION, 0)) / 1e9 or inf
        expiry[key] = max(end, expiry.get(key, 0)) if is_conditional or method == "POST" else end
    elif method == "DELETE" and not is_conditional and path.rstrip("/") != _KEYS:  # The root cannot be deleted.
        is_directory = expiry.pop(path, None) is None
        if is_directory and request.get(_RECURSIVE):
            for key in [key for key in expiry if key.startswith(f"{path}/")]:
                del expiry[key]
