"""Find and revert the changes that users made to a Kubernetes object. This module does no I/O."""

from __future__ import annotations

from collections.abc import Iterator
from copy import deepcopy
from dataclasses import replace
from typing import Any

from ..kubernetes.protobuf_objects import Object
from .finished_jobs import CHANGED_FIELDS, is_finished_job
from .kubernetes_manifests import CLAIM, SERVICE, UNFINISHED, group_kind, to_manifest
from .object_selection import ArchivedObject
from .service_addresses import REPLACED, keep_assigned_addresses

CONTROLLER_ANNOTATIONS = (
    "autoscaling.alpha.kubernetes.io/conditions",
    "autoscaling.alpha.kubernetes.io/current-metrics",
    "deployment.kubernetes.io/",
    "deprecated.daemonset.template.generation",
    "endpoints.kubernetes.io/",
    "pv.kubernetes.io/",
    "volume.beta.kubernetes.io/storage-provisioner",
    "volume.kubernetes.io/",
    REPLACED,
)
CONTROLLER_LABELS = ("kubernetes.io/legacy-token-", UNFINISHED)
ABSENT = object()

Changes = dict[tuple[str, ...], Any]
"""For the path of each changed field, the archived value or ABSENT."""


def find_changes(archived: ArchivedObject, current: Object, *, with_status: bool = False) -> Changes:
    """Return the fields in which ``current`` differs, apart from owners and the fields that Kubernetes assigns."""
    old, new = _user_fields(archived), _user_fields(replace(archived, fields=current))
    kind = group_kind(archived)
    if kind == SERVICE:
        keep_assigned_addresses(old["spec"], current)
    ignored: list[tuple[str, ...]] = [] if with_status else [("status",)]
    if kind == CLAIM:
        ignored.append(("spec", "volumeName"))  # VolumeBinding compares this field, which cannot be reverted.
        if "storageClassName" not in old["spec"]:  # Kubernetes or the recovery assigns the class later.
            ignored.append(("spec", "storageClassName"))
    elif is_finished_job(archived):
        ignored += [("spec", name) for name in CHANGED_FIELDS]
    elif kind == ("", "Pod"):
        ignored.append(("spec", "nodeName"))
    elif kind == ("rbac.authorization.k8s.io", "ClusterRole") and "aggregationRule" in old:
        ignored.append(("rules",))
    elif kind[0] == "apps" and any(each["apiVersion"] == "apps/v1" for each in archived.owners):
        ignored += [("spec", "replicas"), ("revision",)]  # The owner's controller sets these during a rollout.
    return dict(_differences(old, new, (), ignored))


def revert(current: Object, changes: Changes) -> Object:
    """Return a copy of ``current`` in which the changed fields have their archived values."""
    result = deepcopy(current)
    for path, value in changes.items():
        parent = result
        for name in path[:-1]:
            parent = parent.setdefault(name, {})
        if value is ABSENT:
            del parent[path[-1]]
        elif path == ("metadata", "finalizers"):
            parent["finalizers"] = [*filter(_is_system_finalizer, parent.get("finalizers", ())), *value]
        else:
            parent[path[-1]] = value
    return result


def without_nulls(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: without_nulls(each) for name, each in value.items() if each is not None}
    return [without_nulls(each) for each in value] if isinstance(value, list) else value


def _user_fields(source: ArchivedObject) -> Object:
    fields: Object = to_manifest(source) if source.is_custom else without_nulls(to_manifest(source))
    metadata = fields["metadata"]
    fields["metadata"] = {
        section: {name: value for name, value in (metadata.get(section) or {}).items() if not name.startswith(ignored)}
        for section, ignored in (("labels", CONTROLLER_LABELS), ("annotations", CONTROLLER_ANNOTATIONS))
    }
    finalizers = metadata.get("finalizers") or ()
    fields["metadata"]["finalizers"] = sorted(each for each in finalizers if not _is_system_finalizer(each))
    if group_kind(source) == ("apps", "StatefulSet"):
        for template in fields["spec"].get("volumeClaimTemplates", ()):
            template.update(apiVersion="v1", kind=CLAIM[1])  # Protobuf does not store these two fields.
    return fields


def _is_system_finalizer(name: str) -> bool:
    return f".{name.partition('/')[0]}".endswith((".kubernetes.io", ".k8s.io"))


def _differences(
    old: Any, new: Any, path: tuple[str, ...], ignored: list[tuple[str, ...]]
) -> Iterator[tuple[tuple[str, ...], Any]]:
    if path in ignored:
        return
    if isinstance(old, dict) and isinstance(new, dict):
        for name in old | new:
            yield from _differences(old.get(name, ABSENT), new.get(name, ABSENT), (*path, name), ignored)
    elif not _is_equal(old, new):
        yield path, old


def _is_equal(old: Any, new: Any) -> bool:
    """Compare JSON values. Python's own comparison treats true as 1 and false as 0."""
    if isinstance(old, dict) and isinstance(new, dict):
        return old.keys() == new.keys() and all(_is_equal(old[name], new[name]) for name in old)
    if isinstance(old, list) and isinstance(new, list):
        return len(old) == len(new) and all(map(_is_equal, old, new))
    return bool(old == new) and isinstance(old, bool) == isinstance(new, bool)
