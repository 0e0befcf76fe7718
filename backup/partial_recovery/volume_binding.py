"""Bind recovered PersistentVolumeClaims to their original PersistentVolumes."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from http import HTTPStatus

from ..kubernetes.protobuf_objects import Object
from .kubernetes_api import APIRequestRejected, KubernetesAPI, ObjectID
from .kubernetes_manifests import CLAIM, VOLUME, Selected, is_recovered
from .object_selection import ArchivedObject
from .results import RecoveryAction as Action
from .results import Result

UNUSABLE = "volume {} is being deleted or belongs to another PersistentVolumeClaim"


class VolumeBinding:
    """Prepares both sides of a binding. The volume controller then completes the binding."""

    def __init__(self, api: KubernetesAPI, selected: Selected, *, dry_run: bool) -> None:
        self._api = api
        self._selected = selected
        self._dry_run = dry_run

    def recover_volume(
        self, archived: ArchivedObject, current: Object | None, create: Callable[[ArchivedObject], Result]
    ) -> Result:
        """Prepare a PersistentVolume so that its recovered PersistentVolumeClaim can bind to it.

        ``current`` is the volume in the running cluster, or None if the volume is missing. A missing volume is
        re-created, unless its storage was deleted too. For an existing volume, the UID of the old claim is removed from
        ``claimRef``.
        """
        claim_id = claim_of(archived)
        if not is_recovered(claim_id, self._selected):
            return Action.UNCHANGED, ""
        existing = self._api.get(claim_id)  # An earlier run may have created the claim, and failed on the volume.
        if existing is not None and existing["spec"].get("volumeName") != archived.id.name:
            return Action.UNCHANGED, ""
        if current is None:
            if _was_deleted_with_claim(archived):
                return Action.SKIP, (
                    "the reclaim policy was Delete, so the volume's backing storage is gone and cannot be recovered"
                )
            return create(archived)
        holder = current["spec"].get("claimRef") or {}
        if not _is_usable(current, claim_id) or holder.get("uid") in (None, existing and existing["metadata"]["uid"]):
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

    def check_volume(self, claim: ArchivedObject, current: Object) -> Result | None:
        """Return what to report if an existing claim does not have its archived volume."""
        name, now = claim.fields["spec"].get("volumeName"), current["spec"].get("volumeName")
        if not name:
            return None
        if name == now:
            return self._check_waiting(claim.id, current)
        difference = f"spec.volumeName is {now or 'not set'}, but the claim had volume {name} in the backup"
        with suppress(APIRequestRejected):  # A volume that the user may not read can still have the data.
            if self._is_gone(name, self._api.get(ObjectID("v1", VOLUME[1], "", name))):
                return Action.SKIP, f"{difference}; that volume and its data are gone"
        return Action.SKIP if claim.is_prerequisite else Action.FAIL, (
            f"{difference}; to return to that volume, stop the workloads that use the claim, save any newer data, "
            "delete the claim, and run the command again"
        )

    def _check_waiting(self, claim: ObjectID, current: Object) -> Result | None:
        if current.get("status", {}).get("phase") != "Bound":
            name = current["spec"]["volumeName"]
            with suppress(APIRequestRejected):
                volume = self._api.get(ObjectID("v1", VOLUME[1], "", name))
                if volume is not None and not _is_usable(volume, claim):
                    return Action.FAIL, UNUSABLE.format(name)
        return None

    def is_intact(self, claim: ArchivedObject) -> bool:
        """Return whether a claim exists with its archived volume."""
        with suppress(APIRequestRejected):
            current = self._api.get(claim.id)
            if current is not None and not current["metadata"].get("deletionTimestamp"):
                return self.check_volume(claim, current) is None
        return False

    def _is_gone(self, name: str, current: Object | None) -> bool:
        archived = self._selected.get((*VOLUME, "", name))
        return current is None and (archived is None or _was_deleted_with_claim(archived))

    def choose_volume(self, claim: ArchivedObject, manifest: Object) -> str:
        """Remove the volume name from a PersistentVolumeClaim's manifest if the volume's storage no longer exists.

        Returns a note that tells the user whether the claim gets its old volume or a new, empty volume.
        """
        name = manifest["spec"].get("volumeName")
        if not name:
            return ""
        try:
            current = self._api.get(ObjectID("v1", VOLUME[1], "", name))
        except APIRequestRejected as error:
            advice = f"cannot check the claim's volume: {error}; run the command as a user who may update that volume"
            raise APIRequestRejected(error.status, advice) from None
        if self._is_gone(name, current):
            del manifest["spec"]["volumeName"]
            return f"volume {name} and its data are gone, so the claim gets a new, empty volume"
        if current is not None and not _is_usable(current, claim.id):
            raise APIRequestRejected(HTTPStatus.FAILED_DEPENDENCY, UNUSABLE.format(name))
        if "storageClassName" not in manifest["spec"] and not self._dry_run:
            # A claim that receives the default class can never bind to its volume, which has no class.
            with suppress(APIRequestRejected):  # The actual request reports the error.
                if self._api.create(manifest, dry_run=True)["spec"].get("storageClassName"):
                    manifest["spec"]["storageClassName"] = ""
        return f"the claim reuses its original PersistentVolume {name}"


def overwrite_risk(archived: ArchivedObject, current: Object) -> str:
    """Return why reverting a volume would take the volume from its claim or delete its data, or ""."""
    holder = current["spec"].get("claimRef") or {}
    if not holder.get("uid"):
        return ""
    if not _is_usable(current, claim_of(archived)):
        return (
            f"the volume was not overwritten, because it now belongs to the claim {holder.get('namespace')}/"
            f"{holder.get('name')}; if that claim no longer needs the volume, remove spec.claimRef and run the "
            "command again"
        )
    old, now = (each["spec"].get("persistentVolumeReclaimPolicy") for each in (archived.fields, current))
    if old not in (now, "Retain") and current.get("status", {}).get("phase") != "Bound":
        return (
            f"the volume was not overwritten, because it is released and the reclaim policy {old} would erase its "
            "data; recover the volume's claim first"
        )
    return ""


def claim_of(volume: ArchivedObject) -> ObjectID:
    claim = volume.fields["spec"].get("claimRef") or {}
    return ObjectID("v1", CLAIM[1], claim.get("namespace", ""), claim.get("name", ""))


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
