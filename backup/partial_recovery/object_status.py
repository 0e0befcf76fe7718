"""Write the archived status of a re-created object, which the API server ignores in the request that creates it."""

from __future__ import annotations

from ..kubernetes.protobuf_objects import Object
from .finished_jobs import is_finished_job, restore_job_status
from .kubernetes_api import FIELD_MANAGER, KubernetesAPI, retry_conflicts
from .kubernetes_manifests import with_generation
from .object_selection import ArchivedObject
from .workload_state import ControllerWait, restore_workload_status


def has_lasting_status(archived: ArchivedObject) -> bool:
    """Return whether the whole status must be restored, because Kubernetes cannot compute it again."""
    return bool(archived.is_custom and archived.fields.get("status")) or is_finished_job(archived)


def restore_status(api: KubernetesAPI, archived: ArchivedObject, created: Object, wait: ControllerWait) -> str:
    """Restore the status of ``created``, unless it has a newer status. Return a note for the user, or ""."""
    known = [created]  # A read before the first attempt would give a controller more time to act.

    def attempt() -> str:
        current = known.pop() if known else api.get(archived.id)
        if current is None or current["metadata"]["uid"] != created["metadata"]["uid"]:
            return "another client deleted the object before its status was restored"
        if is_finished_job(archived):
            return restore_job_status(api, archived, current)
        if has_lasting_status(archived) and api.has_status_subresource(archived.id):
            return _restore_custom_status(api, archived, current)
        return restore_workload_status(api, archived, current, wait)

    return retry_conflicts(attempt)


def _restore_custom_status(api: KubernetesAPI, archived: ArchivedObject, current: Object) -> str:
    # A status that consists of the schema's defaults has no field manager.
    entries = current["metadata"].get("managedFields") or ()
    writers = {each.get("manager", "a client") for each in entries if each.get("subresource") == "status"}
    if not (writers and current.get("status")):
        old, new = (fields["metadata"].get("generation", 1) for fields in (archived.fields, current))
        api.patch_status(current, with_generation(archived.fields["status"], old, new))
    elif others := ", ".join(sorted(writers - {FIELD_MANAGER})):
        return (
            f"the archived status conflicts with a newer status from {others}, which was kept; check whether the "
            "operator repeated finished work"
        )
    return ""
