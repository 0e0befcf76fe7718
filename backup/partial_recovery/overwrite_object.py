"""Replace an existing Kubernetes object, including the fields that only a subresource can change."""

from __future__ import annotations

from copy import deepcopy

from ..kubernetes.protobuf_objects import Object
from .kubernetes_api import KubernetesAPI, ObjectID


def overwrite_object(api: KubernetesAPI, current: Object, wanted: Object, *, dry_run: bool) -> Object:
    if ObjectID.of(wanted)[:2] != ("v1", "Pod"):
        return api.replace(wanted, dry_run=dry_run)
    same_size = deepcopy(wanted)
    for section in ("containers", "initContainers"):
        for old, new in zip(same_size["spec"].get(section, ()), current["spec"].get(section, ()), strict=False):
            old["resources"] = new["resources"]
    if same_size != wanted:
        # Resizing comes first, so that a rejected size leaves the Pod unchanged.
        resized = api.replace(wanted, dry_run=dry_run, subresource="resize")
        version = resized["metadata"]["resourceVersion"]
        wanted = {**wanted, "metadata": {**wanted["metadata"], "resourceVersion": version}}
    return api.replace(same_size if dry_run else wanted, dry_run=dry_run)
