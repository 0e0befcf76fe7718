"""Restore what cannot be sent when an object is created: its owner references and its field managers."""

from __future__ import annotations

import json
from http import HTTPStatus

from ..kubernetes.protobuf_objects import Object
from .kubernetes_api import APIRequestRejected, KubernetesAPI, ObjectID
from .kubernetes_manifests import UNFINISHED, Selected, is_recovered, marker_of, uid_labels
from .object_selection import ArchivedObject
from .object_status import has_lasting_status
from .workload_state import has_running_deployment


def owner_id(archived: ArchivedObject, reference: Object) -> ObjectID:
    return ObjectID(reference["apiVersion"], reference["kind"], archived.id.namespace, reference["name"])


def find_owner(api: KubernetesAPI, owner: ObjectID) -> Object | None:
    """Return an owner in any served version. Return None if the owner is gone or is being deleted."""
    served = api.in_served_version(owner)
    found = api.get(served) if served else None
    return None if found is None or found["metadata"].get("deletionTimestamp") else found


def finish_object(api: KubernetesAPI, archived: ArchivedObject, selected: Selected) -> None:
    """Complete a created or overwritten object. Only the last write removes the label UNFINISHED."""
    owners = _new_references(api, archived, selected)
    current = api.get(archived.id)
    if current is None:
        if has_running_deployment(api, archived, selected):
            return  # The Deployment has applied its revisionHistoryLimit.
        raise APIRequestRejected(HTTPStatus.NOT_FOUND, "another client deleted the object during the recovery")

    present = current["metadata"].get("ownerReferences") or []
    kept = [each for each in present if owners.get(each["uid"], each)["uid"] == each["uid"]]
    references = kept + [each for each in owners.values() if all(each["uid"] != other["uid"] for other in kept)]
    labels = current["metadata"].get("labels", {})
    new_labels = labels | dict.fromkeys(uid_labels(archived), current["metadata"]["uid"])
    if references != present or new_labels != labels:
        # This is a separate write, because the API server makes the writer the manager of each field that it sets.
        current["metadata"].update(ownerReferences=references, labels=new_labels)
        current = _write_metadata(api, current)

    metadata = current["metadata"]
    managers = archived.fields["metadata"].get("managedFields") or []
    if not (has_lasting_status(archived) and marker_of(current) == archived.uid):
        managers = [each for each in managers if each.get("subresource") != "status"]
        managers += [each for each in metadata.get("managedFields", ()) if each.get("subresource") == "status"]
    text = json.dumps(managers or [{}])  # An empty list would mean "no change".
    for uid, reference in owners.items():
        text = text.replace(f'\\"{uid}\\"', f'\\"{reference["uid"]}\\"')  # The keys look like k:{"uid":"..."}.
    metadata["managedFields"] = json.loads(text)
    metadata.get("labels", {}).pop(UNFINISHED, None)
    _write_metadata(api, current)


def _write_metadata(api: KubernetesAPI, fields: Object) -> Object:
    try:
        return api.replace(fields)
    except APIRequestRejected as error:
        if error.status != HTTPStatus.FORBIDDEN:
            raise
    # A role for 'kubectl apply' has the verb patch, but not necessarily the verb update.
    labels = {UNFINISHED: None, **fields["metadata"].get("labels", {})}
    return api.patch(ObjectID.of(fields), {"metadata": {**fields["metadata"], "labels": labels}})


def _new_references(api: KubernetesAPI, archived: ArchivedObject, selected: Selected) -> dict[str, Object]:
    """Return references to the existing owners, by the UIDs that those owners had in the archive."""
    references = {}
    for reference in archived.owners:
        wanted = owner_id(archived, reference)
        if (owner := find_owner(api, wanted)) is not None:
            identity = {"apiVersion": owner["apiVersion"], "uid": owner["metadata"]["uid"]}
            references[reference["uid"]] = reference | identity
        elif is_recovered(wanted, selected):
            raise APIRequestRejected(HTTPStatus.FAILED_DEPENDENCY, f"its owner {wanted} was not recovered")
    return references
