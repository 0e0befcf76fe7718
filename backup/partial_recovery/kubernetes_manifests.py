"""Prepare archived Kubernetes objects for re-creation through an API server, and decide which objects to skip.

This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from copy import deepcopy
from typing import Any

from ..kubernetes.protobuf_objects import Object
from .finished_jobs import is_expired_job, is_finished_job
from .kubernetes_api import ObjectID
from .object_selection import ArchivedObject

CRD = ("apiextensions.k8s.io", "CustomResourceDefinition")
VOLUME = ("", "PersistentVolume")
CLAIM = ("", "PersistentVolumeClaim")
NAMESPACE = ("", "Namespace")
SERVICE = ("", "Service")
QUOTA = ("", "ResourceQuota")
POLICIES = (
    ("", "LimitRange"),
    ("rbac.authorization.k8s.io", "Role"),
    ("rbac.authorization.k8s.io", "RoleBinding"),
    ("networking.k8s.io", "NetworkPolicy"),
    QUOTA,
)
CREATED_FIRST = (
    CRD,
    NAMESPACE,
    ("storage.k8s.io", "StorageClass"),
    ("scheduling.k8s.io", "PriorityClass"),
    ("node.k8s.io", "RuntimeClass"),
    ("rbac.authorization.k8s.io", "ClusterRole"),
    ("rbac.authorization.k8s.io", "ClusterRoleBinding"),
    VOLUME,
    CLAIM,
    ("", "ServiceAccount"),
    ("", "Secret"),
    ("", "ConfigMap"),
    SERVICE,
    *POLICIES,
)
"""These kinds are created first and in this order, because other objects refer to them or are governed by them."""
WORKLOADS = (
    *(("", kind) for kind in ("Pod", "ReplicationController")),
    *(("apps", kind) for kind in ("DaemonSet", "Deployment", "ReplicaSet", "StatefulSet")),
    *(("batch", kind) for kind in ("CronJob", "Job")),
)
UNFINISHED = "pyetcd/recovering-uid"
SERVER_METADATA = (
    *("uid", "resourceVersion", "generation", "creationTimestamp", "selfLink"),
    *("managedFields", "ownerReferences"),
)
BINDING_ANNOTATIONS = ("pv.kubernetes.io/bind-completed", "pv.kubernetes.io/bound-by-controller")
JOB_LABELS = ("controller-uid", "batch.kubernetes.io/controller-uid")
ROOT_CERTIFICATE = "kube-root-ca.crt"

Selected = Mapping[tuple[str, str, str, str], ArchivedObject]
"""The objects that were selected for recovery, by ``ObjectID.key``."""


def marker_of(fields: Object) -> str | None:
    """Return the value of the label UNFINISHED, or None if the object does not have that label."""
    labels: dict[str, str] = fields["metadata"].get("labels") or {}
    return labels.get(UNFINISHED)


def is_recovered(object_id: ObjectID, selected: Selected) -> bool:
    archived = selected.get(object_id.key) or selected.get(object_id._replace(namespace="").key)
    return archived is not None and not skip_reason(archived, selected)


def custom_owners(archived: ArchivedObject, selected: Selected) -> list[ArchivedObject]:
    """Return the custom resources that own an object and are recovered with it."""
    owners = []
    for reference in archived.owners:
        for namespace in {archived.id.namespace, ""}:
            owner = selected.get(ObjectID(reference["apiVersion"], reference["kind"], namespace, reference["name"]).key)
            if owner and owner.is_custom and owner.uid == reference["uid"] and not skip_reason(owner, selected):
                owners.append(owner)
    return owners


def group_kind(archived: ArchivedObject) -> tuple[str, str]:
    return archived.id.group, archived.id.kind


def in_creation_order(objects: list[ArchivedObject]) -> list[ArchivedObject]:
    """Return the Kubernetes objects in the order in which the recovery must create them.

    Prerequisites, such as Namespaces, come first. An owned object comes before its owner. Otherwise, the owner's
    controller could find the owned object missing and create a different object in its place.
    """
    by_uid = {each.uid: each for each in objects}

    def depth(each: ArchivedObject, path: tuple[str, ...]) -> int:
        owners = (by_uid[uid] for owner in each.owners if (uid := owner.get("uid")) in by_uid and uid not in path)
        return max((1 + depth(owner, (*path, each.uid)) for owner in owners), default=0)

    def position(each: ArchivedObject) -> tuple[int, int, str]:
        kind = group_kind(each)
        rank = CREATED_FIRST.index(kind) if kind in CREATED_FIRST else len(CREATED_FIRST)
        if kind not in CREATED_FIRST and kind != ("", "Pod"):
            rank += 1  # The Pods of a controller must not use up the quota of standalone Pods.
        if each.is_custom and each.id.kind.endswith("NetworkPolicy"):
            rank = CREATED_FIRST.index(QUOTA) - 1
        # If an owner were created first, its controller could find an owned object missing and create a different one,
        # such as a Secret with a new password.
        return rank, -depth(each, ()), str(each.id)

    return sorted(objects, key=position)


def skip_reason(archived: ArchivedObject, selected: Selected) -> str:
    """Return why the recovery must not re-create an archived Kubernetes object, or "" if it should be re-created."""
    fields, kind = archived.fields, group_kind(archived)
    metadata, status = fields["metadata"], fields.get("status") or {}
    has_controller = any(owner.get("controller") for owner in archived.owners)
    if metadata.get("deletionTimestamp"):
        return "the object was already being deleted at the selected point in time"
    if kind == ("", "Pod") and status.get("phase") in ("Succeeded", "Failed"):
        return "the Pod had finished, and would run again if it were recovered"
    if is_finished_job(archived) and _has_cron_job_owner(archived) and not custom_owners(archived, selected):
        return "the Job had finished, and its CronJob does not run it again"
    if is_expired_job(archived):
        return "the Job had finished, and its ttlSecondsAfterFinished has passed"
    if kind == ("coordination.k8s.io", "Lease"):
        return "a Kubernetes Lease does not need recovery, because its holder re-creates the Lease automatically"
    pods = [each["name"] for each in archived.owners if each.get("controller") and each["kind"] == "Pod"]
    if pods and kind in (CLAIM, ("resource.k8s.io", "ResourceClaim")):
        pod = ObjectID("v1", "Pod", archived.id.namespace, pods[0])
        if kind != CLAIM or not is_recovered(pod, selected):
            return "the claim belonged to one Pod, and Kubernetes creates a new claim for each new Pod"
    service = selected.get((*SERVICE, archived.id.namespace, archived.id.name))
    if (
        (kind == ("", "Pod") and has_controller and _has_workload_owner(archived))
        or (kind == ("discovery.k8s.io", "EndpointSlice") and has_controller)
        or (kind == ("", "Endpoints") and service is not None and service.fields["spec"].get("selector"))
        or (kind == ("", "ConfigMap") and archived.id.name == ROOT_CERTIFICATE)
    ):
        return "Kubernetes creates the object again automatically"
    return ""


def _has_cron_job_owner(job: ArchivedObject) -> bool:
    return any(owner["kind"] == "CronJob" and owner["apiVersion"].startswith("batch/") for owner in job.owners)


def _has_workload_owner(pod: ArchivedObject) -> bool:
    """Return whether a Pod has an owner of a built-in kind, in which case Kubernetes re-creates the Pod.

    The owner is usually a workload such as a ReplicaSet. For a static Pod, the owner is its Node.
    """
    return any(owner.get("apiVersion") in ("v1", "apps/v1", "batch/v1") for owner in pod.owners)


def to_manifest(archived: ArchivedObject) -> Object:
    """Return a copy of the object without the fields that the API server or a controller assigns."""
    manifest = deepcopy(archived.fields)
    if not archived.is_custom:
        manifest.pop("status", None)
    if prepare := _PREPARATIONS.get(group_kind(archived)):
        prepare(manifest)
    _remove(manifest["metadata"], *SERVER_METADATA)
    return manifest


def with_generation(status: Any, old: int, new: int) -> Any:
    """Return a copy of an archived status, with each ``observedGeneration`` adjusted for the re-created object.

    ``old`` is the generation of the archived object, and ``new`` is the generation of the re-created object.
    """
    if isinstance(status, list):
        return [with_generation(each, old, new) for each in status]
    if not isinstance(status, dict):
        return status
    result = {name: with_generation(value, old, new) for name, value in status.items()}
    if isinstance(status.get("observedGeneration"), int):
        # A status that was up to date stays up to date, and an outdated status stays outdated.
        result["observedGeneration"] = new if status["observedGeneration"] == old else new - 1
    return result


def _remove(fields: Object | None, *names: str) -> None:
    if fields:
        for name in names:
            fields.pop(name, None)


def _prepare_volume(manifest: Object) -> None:
    """Remove the old UID from a PersistentVolume's ``claimRef``, so that the re-created claim can bind to it."""
    _remove(manifest["spec"].get("claimRef"), "uid", "resourceVersion")


def _prepare_claim(manifest: Object) -> None:
    _remove(manifest["metadata"].get("annotations"), *BINDING_ANNOTATIONS, "volume.kubernetes.io/selected-node")


def _prepare_secret(manifest: Object) -> None:
    """Remove the token from a service account Secret, so that Kubernetes issues a new token.

    The old token is bound to the service account's old UID.
    """
    if manifest.get("type") == "kubernetes.io/service-account-token":
        _remove(manifest.setdefault("data", {}), "token", "ca.crt", "namespace")
        _remove(manifest["metadata"].get("annotations"), "kubernetes.io/service-account.uid")


def _prepare_pod(manifest: Object) -> None:
    _remove(manifest["spec"], "priority", "ephemeralContainers")
    managers = manifest["metadata"].get("managedFields") or ()
    if not any("f:nodeName" in each.get("fieldsV1", {}).get("f:spec", ()) for each in managers):
        _remove(manifest["spec"], "nodeName")  # The scheduler chose the node.
    terms = list(manifest["spec"].get("topologySpreadConstraints", ()))
    for name in ("podAffinity", "podAntiAffinity"):
        affinity = manifest["spec"].get("affinity", {}).get(name, {})
        terms += affinity.get("requiredDuringSchedulingIgnoredDuringExecution", ())
        terms += [
            each["podAffinityTerm"] for each in affinity.get("preferredDuringSchedulingIgnoredDuringExecution", ())
        ]
    for term in terms:
        _remove_generated_expressions(term)


def _remove_generated_expressions(term: Object) -> None:
    """Remove the selector expressions that the API server appends for label keys whenever it creates a Pod."""
    expressions = term.get("labelSelector", {}).get("matchExpressions", [])
    for name, operator in (("mismatchLabelKeys", "NotIn"), ("matchLabelKeys", "In")):
        for key in reversed(term.get(name, ())):
            if expressions and (expressions[-1]["key"], expressions[-1]["operator"]) == (key, operator):
                expressions.pop()


def _job_labels(job: Object) -> Object:
    """Return a Job's labels. If none are stored, the API server presents the labels of the Pod template."""
    return dict(job["metadata"].get("labels") or job["spec"]["template"].get("metadata", {}).get("labels", {}))


def uid_labels(archived: ArchivedObject) -> list[str]:
    """Return the names of the generated labels whose value is the object's own UID."""
    if group_kind(archived) != ("batch", "Job") or archived.fields["spec"].get("manualSelector"):
        return []
    return [name for name in _job_labels(archived.fields) if name in JOB_LABELS]


def _prepare_job(manifest: Object) -> None:
    """Remove the generated selector and labels from a Job's manifest, because they contain the Job's old UID.

    The API server generates them again with the UID of the re-created Job.
    """
    spec = manifest["spec"]
    manifest["metadata"]["labels"] = _job_labels(manifest)
    if not spec.get("manualSelector"):
        spec.pop("selector", None)
        _remove(spec["template"].get("metadata", {}).get("labels"), *JOB_LABELS)
        _remove(manifest["metadata"].get("labels"), *JOB_LABELS)


_PREPARATIONS: dict[tuple[str, str], Callable[[Object], None]] = {
    VOLUME: _prepare_volume,
    CLAIM: _prepare_claim,
    ("", "Secret"): _prepare_secret,
    ("", "Pod"): _prepare_pod,
    ("batch", "Job"): _prepare_job,
}
