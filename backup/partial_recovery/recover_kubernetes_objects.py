"""Re-create archived Kubernetes objects through a running API server.

An object's ``ownerReferences`` identify its owners by UID, and a re-created owner gets a new UID. If an object were
created with its archived references, the garbage collector would find no owner and would delete the object. The
recovery therefore has two passes:

1. Create the objects without owner references.
2. Add the owner references with the new UIDs, and restore the status of custom resources.

An object that still needs the second pass has the label ``pyetcd/recovering-uid``. If the recovery is interrupted, the
next run recognizes the object by that label and completes the second pass.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from http import HTTPStatus

from ..errors import BackupError
from ..kubernetes.protobuf_objects import Object
from .kubernetes_api import APIRequestRejected, KubernetesAPI, ObjectID
from .kubernetes_manifests import (
    CLAIM,
    CRD,
    VOLUME,
    group_kind,
    in_creation_order,
    skip_reason,
    to_manifest,
    with_generation,
    without_allocations,
)
from .object_selection import ArchivedObject
from .results import RecoveryAction as Action
from .results import RecoveryOutcome

UNFINISHED = "pyetcd/recovering-uid"
NEW_KIND_SECONDS = 60.0
"""How long to wait until the API server serves the kind of a new CustomResourceDefinition."""

Result = tuple[Action, str]


class ObjectRecovery:
    """Re-creates Kubernetes objects from a backup archive through the Kubernetes API server.

    An existing object is changed only if ``overwrite`` is true. No object is ever deleted.
    """

    def __init__(
        self, api: KubernetesAPI, objects: list[ArchivedObject], *, overwrite: bool = False, dry_run: bool = False
    ) -> None:
        self._api = api
        self._objects = in_creation_order(objects)
        self._by_name = {each.id[1:]: each for each in objects}
        self._overwrite = overwrite
        self._dry_run = dry_run
        self._created: dict[str, ArchivedObject] = {}  # by the archived UID
        self._new_kinds: set[tuple[str, str]] = set()
        self._new_namespaces: set[str] = set()

    def run(self) -> Iterator[RecoveryOutcome]:
        """Re-create the objects, and yield the outcome for each object.

        Raises BackupError in these cases:

        - The API server is unreachable or rejects the credentials.
        - A required namespace is being deleted, either in the running cluster or in the archived data. This is checked
          before anything is changed.
        """
        self._check_namespaces()
        for archived in self._objects:
            try:
                action, detail = self._recover(archived)
            except APIRequestRejected as error:
                action, detail = Action.FAIL, str(error)
            yield RecoveryOutcome(action, str(archived.id), detail)
        for archived in () if self._dry_run else self._created.values():
            try:
                self._finish(archived)
            except APIRequestRejected as error:
                detail = (
                    f"the object was created, but restoring its owner references or its status failed: {error}; "
                    "run the command again to retry"
                )
                yield RecoveryOutcome(Action.FAIL, str(archived.id), detail)

    def _check_namespaces(self) -> None:
        for archived in self._objects:
            if archived.id[:2] != ("v1", "Namespace"):
                continue
            if deleted := archived.fields["metadata"].get("deletionTimestamp"):
                raise BackupError(
                    f"namespace {archived.id.name} was already being deleted at the selected time. Choose a time "
                    f"before {deleted}"
                )
            try:
                current = self._api.get(archived.id)
            except APIRequestRejected:
                continue  # A user who may not read namespaces can still recover objects in an existing namespace.
            if current is not None and current["metadata"].get("deletionTimestamp"):
                raise BackupError(
                    f"namespace {archived.id.name} is still being deleted. Run the command again when it is gone"
                )

    # -- The first pass ----------------------------------------------------------------------------------------------

    def _recover(self, archived: ArchivedObject) -> Result:
        if reason := skip_reason(archived, self._by_name):
            return Action.SKIP, reason
        if group_kind(archived) in self._new_kinds and not self._dry_run:
            self._wait_for_kind(archived)
        current = self._api.get(archived.id)
        if group_kind(archived) == VOLUME and archived.is_prerequisite:
            return self._recover_volume(archived, current)
        if current is None:
            try:
                return self._create(archived)
            except APIRequestRejected as error:
                current = self._api.get(archived.id) if error.status == HTTPStatus.CONFLICT else None
                if current is None:
                    raise
        return self._handle_existing(archived, current)

    def _wait_for_kind(self, archived: ArchivedObject) -> None:
        self._new_kinds.discard(group_kind(archived))
        deadline = time.monotonic() + NEW_KIND_SECONDS
        while not self._api.serves(archived.id) and time.monotonic() < deadline:
            time.sleep(0.2)

    def _create(self, archived: ArchivedObject) -> Result:
        manifest, kind = to_manifest(archived), group_kind(archived)
        if self._dry_run and kind not in self._new_kinds and not self._api.serves(archived.id):
            return Action.FAIL, f"the API server does not serve {archived.id.kind} in {archived.id.api_version}"
        notes = [self._choose_volume(archived, manifest) if kind == CLAIM else "", self._describe_lost_owners(archived)]
        if archived.unknown_fields:
            notes.append(
                "the recovered object omits fields that this version of pyetcd cannot decode: "
                f"{', '.join(archived.unknown_fields)}"
            )
        if needs_second_pass := bool(archived.owners) or _has_custom_status(archived):
            metadata = manifest["metadata"]
            metadata["labels"] = {**(metadata.get("labels") or {}), UNFINISHED: archived.uid}
        if not self._dry_run:
            notes.append(self._post(manifest))
        if needs_second_pass:
            self._created[archived.uid] = archived
        if kind == CRD:
            self._new_kinds.add((manifest["spec"]["group"], manifest["spec"]["names"]["kind"]))
        elif kind == ("", "Namespace"):
            self._new_namespaces.add(archived.id.name)
        return Action.CREATE, "; ".join(filter(None, notes))

    def _post(self, manifest: Object) -> str:
        """Create an object from ``manifest``, and return a note for the user or "".

        If the API server rejects a Service as invalid, the method retries without the Service's cluster IPs and node
        ports. The note then reports that the Service has new addresses.
        """
        try:
            self._api.create(manifest)
        except APIRequestRejected as error:
            if ObjectID.of(manifest)[:2] != ("v1", "Service") or error.status != HTTPStatus.UNPROCESSABLE_ENTITY:
                raise
            self._api.create(without_allocations(manifest))
            return (
                "the Service has a new cluster IP and new node ports, because its original IP or ports are unavailable"
            )
        return ""

    def _handle_existing(self, archived: ArchivedObject, current: Object) -> Result:
        metadata = current["metadata"]
        if (metadata.get("labels") or {}).get(UNFINISHED) == archived.uid:
            self._created[archived.uid] = archived
            return Action.CREATE, "an earlier, interrupted recovery already created the object"
        if metadata.get("deletionTimestamp"):
            return Action.FAIL, "the object is still being deleted; run the command again when it is gone"
        manifest = to_manifest(archived)
        if archived.is_prerequisite or _content(manifest) == _content(current):
            return Action.UNCHANGED, ""
        # Kubernetes creates an empty default account in a new namespace, often before this command does.
        is_generated = archived.id.kind == "ServiceAccount" and archived.id.namespace in self._new_namespaces
        if not (self._overwrite or is_generated):
            return (
                Action.SKIP,
                "the object exists with contents that differ from the backup; pass --overwrite to replace it",
            )
        for name in ("uid", "resourceVersion", "ownerReferences", "finalizers"):
            manifest["metadata"][name] = metadata.get(name)
        if group_kind(archived) == CLAIM:
            manifest["metadata"]["annotations"] = metadata.get("annotations")
        if not self._dry_run:
            self._api.replace(manifest)
        return Action.CREATE if is_generated else Action.OVERWRITE, ""

    def _describe_lost_owners(self, archived: ArchivedObject) -> str:
        lost = [
            f"{owner.kind} {owner.name}"
            for owner in (_owner_id(archived, each) for each in archived.owners)
            if not self._is_recovered(owner) and self._api.get(owner) is None
        ]
        if not lost:
            return ""
        return f"the recovered object omits the ownerReferences to these deleted owners: {', '.join(lost)}"

    def _is_recovered(self, object_id: ObjectID) -> bool:
        archived = self._by_name.get(object_id[1:]) or self._by_name.get((object_id.kind, "", object_id.name))
        return archived is not None and not skip_reason(archived, self._by_name)

    # -- Volumes -----------------------------------------------------------------------------------------------------

    def _recover_volume(self, archived: ArchivedObject, current: Object | None) -> Result:
        """Prepare a PersistentVolume so that its recovered PersistentVolumeClaim can bind to it.

        ``current`` is the volume in the running cluster, or None if the volume is missing. A missing volume is
        re-created, unless its storage was deleted too. For an existing volume, the UID of the old claim is removed from
        ``claimRef``.
        """
        claim = archived.fields["spec"].get("claimRef") or {}
        claim_id = ObjectID("v1", CLAIM[1], claim.get("namespace", ""), claim.get("name", ""))
        if not self._is_recovered(claim_id) or self._api.get(claim_id) is not None:
            return Action.UNCHANGED, ""
        if current is None:
            if _was_deleted_with_claim(archived):
                return Action.SKIP, (
                    "the reclaim policy was Delete, so the volume's backing storage is gone and cannot be recovered"
                )
            return self._create(archived)
        holder = current["spec"].get("claimRef") or {}
        if not _is_usable(current, claim_id) or not holder.get("uid"):
            return Action.UNCHANGED, ""
        if not self._dry_run:
            self._api.patch(
                archived.id,
                {
                    "metadata": {"resourceVersion": current["metadata"]["resourceVersion"]},
                    "spec": {"claimRef": {"uid": None, "resourceVersion": None}},
                },
            )
        return Action.REBIND, f"the volume is reserved for {claim_id}"

    def _choose_volume(self, claim: ArchivedObject, manifest: Object) -> str:
        """Remove the volume name from a PersistentVolumeClaim's manifest if the volume's storage no longer exists.

        Returns a note that tells the user whether the claim gets its old volume or a new, empty volume.
        """
        name = manifest["spec"].get("volumeName")
        if not name:
            return ""
        archived = self._by_name.get((VOLUME[1], "", name))
        current = self._api.get(ObjectID("v1", VOLUME[1], "", name))
        if current is None and (archived is None or _was_deleted_with_claim(archived)):
            del manifest["spec"]["volumeName"]
            return f"volume {name} and its data are gone, so the claim gets a new, empty volume"
        if current is not None and not _is_usable(current, claim.id):
            raise APIRequestRejected(
                HTTPStatus.CONFLICT, f"volume {name} is being deleted or belongs to another PersistentVolumeClaim"
            )
        return f"the claim reuses its original PersistentVolume {name}"

    # -- The second pass ---------------------------------------------------------------------------------------------

    def _finish(self, archived: ArchivedObject) -> None:
        for attempts_left in range(5, -1, -1):
            current = self._api.get(archived.id)
            if current is None:
                raise APIRequestRejected(HTTPStatus.NOT_FOUND, "another client deleted the object during the recovery")
            try:
                self._link_owners(archived, self._restore_status(archived, current))
                return
            except APIRequestRejected as error:
                if error.status != HTTPStatus.CONFLICT or not attempts_left:
                    raise

    def _restore_status(self, archived: ArchivedObject, current: Object) -> Object:
        """Restore the status of a custom resource, and return the updated object."""
        if not _has_custom_status(archived) or not self._api.has_status_subresource(archived.id):
            return current  # Without the subresource, the status was created together with the object.
        old, new = (fields["metadata"].get("generation", 1) for fields in (archived.fields, current))
        return self._api.patch(archived.id, {"status": with_generation(archived.fields["status"], old, new)}, "status")

    def _link_owners(self, archived: ArchivedObject, current: Object) -> None:
        """Restore the owner references of a re-created object, using the UIDs that its owners have now.

        If a controller has added a reference since the object was re-created, that reference is kept.
        """
        references = {each["uid"]: each for each in current["metadata"].get("ownerReferences") or ()}
        for reference in archived.owners:
            if (owner := self._api.get(_owner_id(archived, reference))) is not None:
                uid = owner["metadata"]["uid"]
                references.setdefault(uid, {**reference, "uid": uid})
        metadata = {
            "resourceVersion": current["metadata"]["resourceVersion"],
            "labels": {UNFINISHED: None},
            "ownerReferences": list(references.values()),
        }
        self._api.patch(archived.id, {"metadata": metadata})


def _owner_id(archived: ArchivedObject, reference: Object) -> ObjectID:
    return ObjectID(reference["apiVersion"], reference["kind"], archived.id.namespace, reference["name"])


def _has_custom_status(archived: ArchivedObject) -> bool:
    """Return whether an archived Kubernetes object is a custom resource with a nonempty ``status`` field.

    Only custom resources need their status restored, because Kubernetes recomputes the status of built-in objects.
    """
    return archived.is_custom and bool(archived.fields.get("status"))


def _was_deleted_with_claim(volume: ArchivedObject) -> bool:
    return bool(volume.fields["spec"].get("persistentVolumeReclaimPolicy") == "Delete")


def _is_usable(volume: Object, claim: ObjectID) -> bool:
    """Return whether the PersistentVolumeClaim ``claim`` can bind to the PersistentVolume ``volume``.

    The volume must not be in the process of deletion. It must also be unbound, or be reserved for a claim with the same
    namespace and name.
    """
    holder = volume["spec"].get("claimRef")
    is_for_claim = not holder or (holder.get("namespace"), holder.get("name")) == (claim.namespace, claim.name)
    return is_for_claim and not volume["metadata"].get("deletionTimestamp")


def _content(fields: Object) -> Object:
    """Return the user-defined fields of a Kubernetes object, for comparing two objects.

    Null values are omitted. Annotations are also omitted, because controllers change them.
    """
    content = {name: _without_nulls(value) for name, value in fields.items() if name not in ("metadata", "status")}
    return {**content, "labels": fields["metadata"].get("labels") or {}}


def _without_nulls(value: object) -> object:
    if isinstance(value, dict):
        return {name: _without_nulls(each) for name, each in value.items() if each is not None}
    return [_without_nulls(each) for each in value] if isinstance(value, list) else value
