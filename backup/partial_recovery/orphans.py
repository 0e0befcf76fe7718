"""Find the objects that must not outlive an owner that the recovery skips, such as the leader lock of a Pod."""

from __future__ import annotations

from contextlib import suppress

from .finish_objects import find_owner, owner_id
from .finished_jobs import is_finished_job
from .kubernetes_api import APIRequestRejected, KubernetesAPI, ObjectID
from .kubernetes_manifests import CLAIM, Selected, custom_owners, group_kind, marker_of, skip_reason
from .object_selection import ArchivedObject
from .workload_state import is_past_run, needs_old_revision


def find_removed_jobs(api: KubernetesAPI, selected: Selected) -> dict[ObjectID, str]:
    """Return the reason for skipping each finished Job that its custom resources have outlived, as after its TTL."""

    def was_never_deleted(owner: ArchivedObject) -> bool:
        current = find_owner(api, owner.id)
        return current is not None and current["metadata"]["uid"] == owner.uid

    removed = {}
    for job in filter(is_finished_job, selected.values()):
        owners = custom_owners(job, selected)
        with suppress(APIRequestRejected):  # The recovery of the object reports the same error.
            if owners and all(map(was_never_deleted, owners)) and api.get(job.id) is None:
                removed[job.id] = "the Job had finished, and its owner was not deleted"
    return removed


def find_orphans(api: KubernetesAPI, selected: Selected, skipped: dict[ObjectID, str]) -> dict[ObjectID, str]:
    """Return ``skipped`` plus the reason for skipping each object whose owners are all gone and will not return."""
    orphans = dict(skipped)
    visited: set[ObjectID] = set()

    def stays_away(owner: ObjectID) -> bool:
        archived, is_pod = selected.get(owner.key), owner[:2] == ("v1", "Pod")
        # The user can want the dependents of any other deleted owner, such as the Secret of a database.
        if archived is None or archived.fields["metadata"].get("deletionTimestamp"):
            return is_pod
        if skip_reason(archived, selected):
            return not needs_old_revision(api, archived, selected)
        return is_past_run(api, archived, selected) or is_orphan(archived)

    def is_orphan(archived: ArchivedObject) -> bool:
        # A claim is never an orphan, because it leads to data.
        if archived.id not in visited and group_kind(archived) != CLAIM and not skip_reason(archived, selected):
            visited.add(archived.id)
            owners = [owner_id(archived, each) for each in archived.owners]
            with suppress(APIRequestRejected):  # The recovery of the object reports the same error.
                if owners and all(stays_away(each) and not is_original(archived, each) for each in owners):
                    orphans[archived.id] = (
                        f"the object belonged to {', '.join(map(str, owners))}, which is gone and is not recovered"
                    )
        return archived.id in orphans

    def is_original(archived: ArchivedObject, owner: ObjectID) -> bool:
        current = find_owner(api, owner)
        if current is None:
            return False
        # An earlier run may have recovered a Pod, and left this object unfinished.
        uids = [each["uid"] for each in archived.owners]
        return current["metadata"]["uid"] in uids or marker_of(api.get(archived.id) or current) == archived.uid

    for each in selected.values():
        is_orphan(each)
    return orphans
