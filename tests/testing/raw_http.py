"""Plain HTTP requests to embedded servers, for details that the Python client does not expose."""

from __future__ import annotations

import json
import urllib.request
from typing import Any

from pyetcd.testing import Etcd

PATIENCE = 60


def ask(etcd: Etcd, path: str, body: dict[str, Any] | None = None) -> Any:
    """Send a request and return the JSON response. Raises urllib's HTTPError for an error status."""
    data = None if body is None else json.dumps(body).encode()
    with urllib.request.urlopen(etcd.url + path, data, timeout=PATIENCE) as answer:
        return json.load(answer)
