"""Verify that a Kubernetes API server can decrypt and decode its stored objects, by listing the objects."""

from __future__ import annotations

import json
from http import HTTPStatus
from http.client import HTTPException
from typing import Any
from urllib.parse import urlencode

from pyetcd.launch.kube_apiserver import KubeAPIServer

from ..errors import BackupError

GROUPS = ("/api/v1", "/apis/apps/v1", "/apis/apiextensions.k8s.io/v1")
PAGE_SIZE = 500
TIMEOUT_SECONDS = 90.0


def count_objects(server: KubeAPIServer) -> int:
    """List the objects in the core, apps and apiextensions API groups, and return the number of objects.

    Raises BackupError if the API server responds with an error, or if a request gets no complete response.
    """
    return sum(
        _count(server, f"{group}/{each['name']}")
        for group in GROUPS
        for each in _get(server, group)["resources"]
        if "watch" in each["verbs"]  # resources that cannot be watched are not stored in etcd
    )


def _count(server: KubeAPIServer, path: str) -> int:
    count, token = 0, ""
    while True:
        page = _get(server, f"{path}?{urlencode({'limit': PAGE_SIZE, 'continue': token})}")
        count, token = count + len(page["items"]), page["metadata"].get("continue")
        if not token:
            return count


def _get(server: KubeAPIServer, path: str) -> Any:
    try:
        status, body = server.get(path, TIMEOUT_SECONDS)
    except (OSError, HTTPException) as error:
        raise BackupError(f"the request to the Kubernetes API server for {path} failed: {error!r}") from None
    if status != HTTPStatus.OK:
        raise BackupError(
            f"the Kubernetes API server failed to list {path}: {body[:1000].decode(errors='replace').strip()}"
        )
    return json.loads(body)
