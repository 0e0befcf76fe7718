"""Keep the state of workloads that their controllers cannot compute again, such as a partly finished rollout."""

from __future__ import annotations

import time
from http import HTTPStatus

from pyetcd.launch.polling import poll

from ..kubernetes.protobuf_objects import Object
from .kubernetes_api import FIELD_MANAGER, APIRequestRejected, KubernetesAPI, ObjectID
from .kubernetes_manifests import Selected, group_kind, marker_of
from .object_selection import ArchivedObject

CRON_JOB = ("batch", "CronJob")
STATEFUL_SET = ("apps", "StatefulSet")
DEPLOYMENT = ("apps", "Deployment")
STATUS_ATTEMPTS = 5
CONTROLLER_SECONDS = 30.0


class ControllerWait:
    """How long a recovery waits for the StatefulSet controller. A stopped controller costs that time only once."""

    def __init__(self) -> None:
        self.seconds = CONTROLLER_SECONDS


def is_past_run(api: KubernetesAPI, job: ArchivedObject, selected: Selected) -> bool:
    """Return whether a missing Job belongs to a CronJob that was never deleted, and that removes its finished Jobs."""
    owner = _selected_controller(job, CRON_JOB, selected)
    if owner is None or group_kind(job) != ("batch", "Job"):
        return False
    current = api.get(owner.id)
    return current is not None and current["metadata"]["uid"] == owner.uid


def has_running_deployment(api: KubernetesAPI, replica_set: ArchivedObject, selected: Selected) -> bool:
    owner = _selected_controller(replica_set, DEPLOYMENT, selected)
    return owner is not None and group_kind(replica_set) == ("apps", "ReplicaSet") and api.get(owner.id) is not None


def needs_old_revision(api: KubernetesAPI, pod: ArchivedObject, selected: Selected) -> bool:
    """Return whether a Pod must be recovered, because a new StatefulSet would update it despite its partition."""
    owner, metadata = _selected_controller(pod, STATEFUL_SET, selected), pod.fields["metadata"]
    if owner is None or group_kind(pod) != ("", "Pod") or metadata.get("deletionTimestamp"):
        return False
    ordinal, start = pod.id.name.rpartition("-")[2], owner.fields["spec"].get("ordinals", {}).get("start", 0)
    if not ordinal.isdecimal() or int(ordinal) not in range(start, start + _held_back_pods(owner)):
        return False
    current = api.get(pod.id)
    return api.get(owner.id) is None if current is None else marker_of(current) == pod.uid


def restore_workload_status(api: KubernetesAPI, archived: ArchivedObject, current: Object, wait: ControllerWait) -> str:
    """Restore a new CronJob's active Jobs or a new StatefulSet's current revision. Return a note, or ""."""
    status = archived.fields.get("status") or {}
    try:
        if group_kind(archived) == CRON_JOB and status.get("active"):
            jobs = (*_existing_jobs(api, status["active"]), *current.get("status", {}).get("active", ()))
            api.patch_status(current, {"active": list({each["uid"]: each for each in jobs}.values())})
        elif group_kind(archived) == STATEFUL_SET and _held_back_pods(archived):
            return _restore_current_revision(api, archived.id, current, status["currentRevision"], wait)
    except APIRequestRejected as error:
        if error.status != HTTPStatus.FORBIDDEN:  # The built-in admin role may not write a status.
            raise
    return ""


def _restore_current_revision(
    api: KubernetesAPI, stateful_set: ObjectID, current: Object, revision: str, wait: ControllerWait
) -> str:
    """Write the current revision until the controller keeps it.

    The controller copies the revision from its cache, and repeats that write after a conflict. Its cache can be one
    write behind, so the status can alternate. The revision is safe once the controller's next write has left it alone.
    """

    def observed() -> Object | None:
        found = api.get(stateful_set)
        return found if found and found.get("status", {}).get("observedGeneration") else None

    for attempt in range(STATUS_ATTEMPTS):
        time.sleep(0.25 * attempt)  # Another write during the alternation would keep it going.
        # Without an observed generation, the controller must write the status again, which shows what it has kept.
        api.apply_status(current, {"currentRevision": revision, "observedGeneration": 0})
        found = poll(observed, wait.seconds)
        if found is None:
            wait.seconds = 0.0
            problem = f"the StatefulSet controller did not respond within {CONTROLLER_SECONDS:g} s"
            break
        if _manages_current_revision(found):
            return ""
        problem = "the StatefulSet controller keeps changing the status"
    return f"{problem}; check that status.currentRevision is {revision}, or the Pods below the partition get updated"


def _manages_current_revision(stateful_set: Object) -> bool:
    """Return whether nobody has changed the revision since pyetcd applied it, not even temporarily."""
    return any(
        each.get("manager") == FIELD_MANAGER and "f:currentRevision" in each.get("fieldsV1", {}).get("f:status", {})
        for each in stateful_set["metadata"].get("managedFields") or ()
    )


def _existing_jobs(api: KubernetesAPI, references: list[Object]) -> list[Object]:
    jobs = ((each, api.get(ObjectID("batch/v1", "Job", each["namespace"], each["name"]))) for each in references)
    return [each | {name: job["metadata"][name] for name in ("uid", "resourceVersion")} for each, job in jobs if job]


def _held_back_pods(stateful_set: ArchivedObject) -> int:
    spec, status = stateful_set.fields["spec"], stateful_set.fields.get("status") or {}
    if status.get("currentRevision") in (None, status.get("updateRevision")):
        return 0
    return int(min(spec["replicas"], spec["updateStrategy"].get("rollingUpdate", {}).get("partition", 0)))


def _selected_controller(archived: ArchivedObject, kind: tuple[str, str], selected: Selected) -> ArchivedObject | None:
    for reference in archived.owners:
        owner = selected.get((*kind, archived.id.namespace, reference["name"]))
        if owner is not None and owner.uid == reference["uid"] and reference.get("controller"):
            return None if owner.fields["metadata"].get("deletionTimestamp") else owner
    return None
