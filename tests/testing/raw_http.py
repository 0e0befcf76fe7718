"""HTTP requests to embedded servers, where a client would hide what is looked at."""

from __future__ import annotations

import json
import urllib.request
from typing import Any

from pyetcd.testing import Etcd

PATIENCE = 60


def ask(etcd: Etcd, path: str, body: dict[str, Any] | None = None) -> Any:
    """The answer; urllib's HTTPError for a refusal."""
    data = None if body is None else json.dumps(body).encode()
    with urllib.request.urlopen(etcd.url + path, data, timeout=PATIENCE) as answer:
        return json.load(answer)
