"""Saves the Kubernetes objects in the store, and returns to them with new writes, so that revisions never decrease."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable
from pathlib import Path
from typing import Self

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.mvcc.key_value_codec import create_of, key_of, lease_of, value_of
from pyetcd.state.mvcc.range_types import Query
from pyetcd.testing.embedded_member import EmbeddedMember
from pyetcd.testing.in_process_requests import propose
from pyetcd.testing.kubernetes.api_client import CRDS, Resource

NAMESPACES = b"/registry/namespaces/"
HEARTBEATS = (b"/registry/leases/kube-system/apiserver-", b"/registry/masterleases/", b"/registry/peerserverleases/")
"""The keys that the API server keeps rewriting for itself."""
_API_SERVICES = b"/registry/apiregistration.k8s.io/apiservices/"
_CONTAINERS = (NAMESPACES, CRDS, _API_SERVICES)
_WRITES_AT_ONCE = 100

Objects = dict[bytes, bytes]
"""The encoded KeyValue of each key."""


class Checkpoint:
    """The result of ``ControlPlane.checkpoint``. It lasts until ``end`` is called or its ``with`` block exits."""

    def __init__(
        self,
        replaced: dict[bytes, bytes | None],
        resources: set[Resource],
        files: dict[Path, bytes],
        end: Callable[[Checkpoint], None],
    ) -> None:
        self._replaced = replaced  # the earlier value of each key that belongs to this checkpoint
        self._files = files
        self._resources = resources  # those that this checkpoint added or removed
        self._end = end

    def end(self) -> None:
        """Discard the changes that this checkpoint saved, and reset the control plane. Later checkpoints remain."""
        self._end(self)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.end()

    def _remove_from(self, saved: Objects, resources: set[Resource], later: list[Checkpoint]) -> None:
        for key, kv in self._replaced.items():
            if heir := next((each for each in later if key in each._replaced), None):
                heir._replaced[key] = kv
            elif kv is None:
                saved.pop(key, None)
            else:
                saved[key] = kv
        for resource in self._resources:
            definition = CRDS + f"{resource.plural}.{resource.group}".encode()
            owners = (each._resources for each in later if resource in each._resources or definition in each._replaced)
            next(owners, resources).symmetric_difference_update([resource])


async def read_objects(embedded: EmbeddedMember) -> Objects:
    chunks = embedded.parts.member.store.range(Query(key=b"/registry/", end=b"/registry0")).kvs.complete_chunks()
    return {key: kv for chunk in chunks for kv in chunk if not (key := key_of(kv)).startswith(HEARTBEATS)}


def differences(old: Objects, new: Objects) -> list[bytes]:
    return sorted(key for key in old.keys() | new.keys() if old.get(key) != new.get(key))


def created_since(old: Objects, new: Objects) -> list[bytes]:
    """Return the keys of the objects that only ``new`` has. An object that was created again is another object."""
    return [
        key for key, kv in new.items() if key not in old or (kv != old[key] and create_of(kv) != create_of(old[key]))
    ]


def api_services_of(keys: list[bytes], objects: Objects) -> list[bytes]:
    """Return the keys of the APIServices that the API server maintains for the CRDs among ``keys``."""
    groups = {key.removeprefix(CRDS).partition(b".")[2] for key in keys if key.startswith(CRDS)}
    names = (key.removeprefix(_API_SERVICES) for key in objects if key.startswith(_API_SERVICES))
    return [_API_SERVICES + name for name in names if name.partition(b".")[2] in groups]


def has_conversion_webhook(objects: Objects, resource: Resource) -> bool:
    definition = objects.get(CRDS + f"{resource.plural}.{resource.group}".encode())
    value = value_of(definition) if definition else b""
    return value.startswith(b"{") and json.loads(value)["spec"].get("conversion", {}).get("strategy") == "Webhook"


async def advance_revision(embedded: EmbeddedMember) -> None:
    """Move the store past the revision at which any watch would resume, without changing an object."""
    await propose(embedded.parts, "put", rpc.PutRequest(key=b"/pyetcd/tick"))
    await propose(embedded.parts, "delete_range", rpc.DeleteRangeRequest(key=b"/pyetcd/tick"))


async def restore(saved: Objects, current: Objects, embedded: EmbeddedMember) -> dict[bytes, int]:
    """Undo the differences of ``current``, and update ``saved`` to the new revisions. Return each write's revision.

    Each key gets its own revision, because a watch cache that has seen one event of a revision counts as current.
    """
    parts = embedded.parts
    revisions: dict[bytes, int] = {}

    async def write(field: str, request: rpc.PutRequest | rpc.DeleteRangeRequest) -> None:
        applied = await propose(parts, field, request)
        for change in applied.changes:
            revisions[request.key] = applied.revision
            if field == "put":
                saved[request.key] = change.kv

    removed = sorted(created_since(saved, current), key=lambda key: key.startswith(_CONTAINERS))
    writes: list[tuple[str, rpc.PutRequest | rpc.DeleteRangeRequest]] = [
        ("delete_range", rpc.DeleteRangeRequest(key=key)) for key in removed
    ]
    for key in sorted(differences(saved, current), key=lambda key: not key.startswith(_CONTAINERS)):
        if key in saved:
            lease = lease_of(saved[key])  # An Event whose lease has expired is restored without one.
            lease = lease if lease in parts.member.lessor else 0
            writes.append(("put", rpc.PutRequest(key=key, value=value_of(saved[key]), lease=lease)))
    for at in range(0, len(writes), _WRITES_AT_ONCE):
        await asyncio.gather(*(write(*each) for each in writes[at : at + _WRITES_AT_ONCE]))
    return revisions
