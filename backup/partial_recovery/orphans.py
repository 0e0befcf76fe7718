"""Find the objects that must not outlive an owner that the recovery skips, such as the leader lock of a Pod."""

from __future__ import annotations

from contextlib import suppress

from .finish_objects import find_owner, owner_id
from .kubernetes_api import APIRequestRejected, KubernetesAPI, ObjectID
from .kubernetes_manifests import CLAIM, Selected, group_kind, marker_of, skip_reason
from .object_selection import ArchivedObject
from .workload_state import is_past_run, needs_old_revision


def find_orphans(api: KubernetesAPI, selected: Selected) -> dict[ObjectID, str]:
    """Return the reason for skipping each object whose owners are all gone and are not meant to return."""
    orphans: dict[ObjectID, str] = {}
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
