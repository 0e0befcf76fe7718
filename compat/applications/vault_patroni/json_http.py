"""Send JSON requests to etcd's gateway, Vault and Patroni."""

from __future__ import annotations

import json
import urllib.request
from http.client import HTTPException
from typing import Any

_OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def request(method: str, url: str, body: object = None, headers: dict[str, str] | None = None) -> dict[str, Any] | None:
    """Return the JSON response, or None if the request fails or its status is not a success."""
    data = None if body is None else json.dumps(body).encode()
    try:
        with _OPENER.open(urllib.request.Request(url, data, headers or {}, method=method), timeout=10) as response:
            return dict(json.loads(response.read() or "{}"))
    except (OSError, HTTPException, ValueError):
        return None
