"""Re-create a finished Job without starting a Pod.

The Job is created with a ``spec.managedBy`` that makes the Job controller ignore it. An API server without the feature
JobManagedBy silently drops that field, so the Job is also suspended until it has its final status.
"""

from __future__ import annotations

from copy import deepcopy
from datetime import UTC, datetime
from http import HTTPStatus

from ..kubernetes.protobuf_objects import Object
from .kubernetes_api import APIRequestRejected, KubernetesAPI
from .object_selection import ArchivedObject

MANAGER = "pyetcd/recovered"
TTL = "ttlSecondsAfterFinished"
CHANGED_FIELDS = ("managedBy", "suspend", TTL)
FINAL_CONDITIONS = {"FailureTarget": "Failed", "SuccessCriteriaMet": "Complete"}
"""Maps the condition that decides a Job's result to the condition that follows when its Pods have ended."""
REFUSALS = (HTTPStatus.BAD_REQUEST, HTTPStatus.FORBIDDEN, HTTPStatus.UNPROCESSABLE_ENTITY)
AS_FINISHED = "the Job is recovered as finished, and starts no Pod"
AS_SUSPENDED = "the Job had finished, and is recovered suspended, so do not resume it"
PREVIEW = f"{AS_FINISHED}; if the API server does not allow that, the Job stays suspended"


def is_finished_job(archived: ArchivedObject) -> bool:
    return archived.id.key[:2] == ("batch", "Job") and any(
        name in pair for name in _true_conditions(archived.fields) for pair in FINAL_CONDITIONS.items()
    )


def keeps_ttl(job: ArchivedObject) -> bool:
    """The TTL counts from the archived completion, so Kubernetes could delete a Job before its operator sees it."""
    return not job.owners


def is_expired_job(archived: ArchivedObject) -> bool:
    """Return whether Kubernetes would have deleted the Job by now. Its next deployment expects a free name."""
    if not (is_finished_job(archived) and keeps_ttl(archived)) or TTL not in archived.fields.get("spec", {}):
        return False
    times = filter(None, (each.get("lastTransitionTime") for each in _true_conditions(archived.fields).values()))
    now = datetime.now(UTC)
    age = now - max(map(datetime.fromisoformat, times), default=now)
    return bool(age.total_seconds() >= archived.fields["spec"][TTL])


def create_finished_job(api: KubernetesAPI, archived: ArchivedObject, manifest: Object) -> Object:
    omitted = ("managedBy",) if keeps_ttl(archived) else ("managedBy", TTL)
    spec = {name: value for name, value in manifest["spec"].items() if name not in omitted} | {"suspend": True}
    try:
        return api.create(manifest | {"spec": spec | {"managedBy": MANAGER}})
    except APIRequestRejected as error:
        if error.status not in REFUSALS:  # An admission policy can restrict managedBy.
            raise
    return api.create(manifest | {"spec": spec})


def restore_job_status(api: KubernetesAPI, archived: ArchivedObject, current: Object) -> str:
    """Mark a Job from ``create_finished_job`` as finished. Return a note that describes the Job's state."""
    is_ignored = current["spec"].get("managedBy") == MANAGER
    try:
        if _true_conditions(current).keys().isdisjoint(FINAL_CONDITIONS.values()):
            if not (is_ignored or current["spec"].get("suspend")):
                return "the Job had finished, but another client resumed it; check whether the Job ran again"
            current = api.patch_status(current, final_status(archived.fields, with_interim=is_ignored))
        if not is_ignored:
            return f"{AS_SUSPENDED}; the API server does not accept spec.managedBy"
        if current["spec"].get("suspend") and not archived.fields["spec"].get("suspend"):
            api.patch(archived.id, {"spec": {"suspend": False}})
    except APIRequestRejected as error:
        if error.status not in REFUSALS:  # The built-in admin role may not write a status.
            raise
        return (
            f"{AS_SUSPENDED}; the API server refused to update the Job: {error}. To get a finished Job, delete this "
            "Job, and recover it as a user who may patch jobs/status"
        )
    return AS_FINISHED


def final_status(job: Object, *, with_interim: bool) -> Object:
    """Return the status that a finished Job has after all of its Pods have ended.

    ``with_interim`` adds the deciding condition, which JobManagedBy requires and Jobs from older versions lack.
    """
    status: Object = deepcopy(job["status"])
    conditions = _true_conditions(job)
    interim, final = next(pair for pair in FINAL_CONDITIONS.items() if conditions.keys() & pair)
    known = conditions.get(final) or conditions[interim]
    for name in (interim, final) if with_interim else (final,):
        if name not in conditions:
            status["conditions"].append(known | {"type": name})
    for counter, pods in status.pop("uncountedTerminatedPods", {}).items():
        status[counter] = status.get(counter, 0) + len(pods)
    if final == "Complete":
        status.setdefault("completionTime", known.get("lastTransitionTime"))
    return status | {name: 0 for name in ("active", "ready", "terminating") if name in status}


def _true_conditions(job: Object) -> dict[str, Object]:
    conditions = (job.get("status") or {}).get("conditions") or ()
    return {each.get("type"): each for each in conditions if each.get("status") == "True"}
