"""Re-create archived Kubernetes objects through a running API server.

An object's ``ownerReferences`` identify its owners by UID, and a re-created owner gets a new UID. If an object were
created with its archived references, the garbage collector would find no owner and would delete the object. The
recovery therefore has two passes:

1. Create the objects without owner references, and write the status of each object directly after its creation.
2. Add the owner references with the new UIDs, and restore the field managers.

An object that still needs the second pass has the label ``pyetcd/recovering-uid``. If the recovery is interrupted, the
next run recognizes the object by that label and completes the second pass.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from functools import partial
from http import HTTPStatus

from pyetcd.launch.polling import poll

from ..errors import BackupError
from ..kubernetes.protobuf_objects import EMPTY, ZERO, Object
from .finish_objects import find_owner, finish_object, owner_id
from .finished_jobs import AS_FINISHED, PREVIEW, TTL, create_finished_job, is_expired_job, is_finished_job, keeps_ttl
from .held_workloads import HeldWorkloads
from .kubernetes_api import APIRequestRejected, KubernetesAPI, ObjectID, retry_conflicts
from .kubernetes_manifests import (
    CLAIM,
    CRD,
    NAMESPACE,
    QUOTA,
    SERVICE,
    UNFINISHED,
    VOLUME,
    WORKLOADS,
    custom_owners,
    group_kind,
    in_creation_order,
    is_recovered,
    marker_of,
    skip_reason,
    to_manifest,
)
from .object_comparison import Changes, find_changes, revert
from .object_selection import ArchivedObject
from .object_status import has_lasting_status, restore_status
from .orphans import find_orphans, find_removed_jobs
from .overwrite_object import overwrite_object
from .results import RecoveryAction as Action
from .results import RecoveryOutcome, Result
from .service_addresses import release_rejected_address
from .volume_binding import VolumeBinding, claim_of, overwrite_risk
from .workload_state import ControllerWait, has_running_deployment, is_past_run, needs_old_revision

OVERWRITTEN = "overwritten"
"""The value of the label UNFINISHED on an overwritten object. A created object has its archived UID instead."""
NEW_KIND_SECONDS = 60.0
"""How long to wait until the API server serves, or a quota counts, the kind of a new CustomResourceDefinition."""
QUOTA_SECONDS = 15.0


class AlreadyTerminating(BackupError):
    """A named object or a required namespace was already being deleted at the selected revision."""

    def __init__(self, archived: ArchivedObject) -> None:
        name = f"namespace {archived.id.name}" if group_kind(archived) == NAMESPACE else archived.id
        super().__init__(f"{name} was already being deleted at the selected time")
        self.archived = archived


class ObjectRecovery:
    """Re-creates Kubernetes objects from a backup archive through the Kubernetes API server.

    An existing object is changed only if ``overwrite`` is true. No object is ever deleted. An object with a field
    that cannot be decoded is written only if ``omit_fields`` is true.

    Attributes:
        operator_kinds: The kinds, as KIND.GROUP, whose operators could see an incomplete object. ``run`` fills the set.
    """

    def __init__(
        self,
        api: KubernetesAPI,
        objects: list[ArchivedObject],
        *,
        overwrite: bool = False,
        dry_run: bool = False,
        omit_fields: bool = False,
        unreadable: Iterable[str] = (),
    ) -> None:
        self._api = api
        self._objects = in_creation_order(objects)
        self._selected = {each.id.key: each for each in objects}
        self._volumes = VolumeBinding(api, self._selected, dry_run=dry_run)
        self._overwrite = overwrite
        self._dry_run = dry_run
        self._omit_fields = omit_fields
        self._unfinished: list[ArchivedObject] = []
        self._held = HeldWorkloads(unreadable)
        self._orphans: dict[ObjectID, str] = {}
        self._quotas: list[ObjectID] = []  # not yet known to be enforced
        self._quota_deadline = 0.0
        self._new_kinds: set[tuple[str, str]] = set()
        self._new_namespaces: set[str] = set()
        self._controller = ControllerWait()
        self._rejected_statuses: dict[ObjectID, Object] = {}
        self._exposed: list[ArchivedObject] = []
        self._untouched: set[ObjectID] = set()

    @property
    def operator_kinds(self) -> set[str]:
        """The kinds of the custom resources that this run writes separately from their status or their dependents."""
        return {f"{each.id.kind}.{each.id.group}" for each in self._exposed if each.id not in self._untouched}

    def run(self) -> Iterator[RecoveryOutcome]:
        """Re-create the objects, and yield the outcome for each object.

        Raises BackupError in these cases:

        - The API server is unreachable or rejects the credentials.
        - A required namespace is being deleted, either in the running cluster or in the archived data. This is checked
          before anything is changed.
        - A named object was being deleted in the archived data. This is also checked before anything is changed.
        """
        for archived in self._objects:
            is_required = archived.is_named or group_kind(archived) == NAMESPACE
            if is_required and archived.fields["metadata"].get("deletionTimestamp"):
                raise AlreadyTerminating(archived)
        self._check_namespaces()
        # An overwritten owner can make its operator look for a finished Job again.
        removed_jobs = {} if self._overwrite else find_removed_jobs(self._api, self._selected)
        self._orphans = find_orphans(self._api, self._selected, removed_jobs)
        for orphan in self._orphans:
            del self._selected[orphan.key]
        postponed: dict[ObjectID, ArchivedObject] = {}
        for archived in self._objects:
            try:
                action, detail = retry_conflicts(partial(self._recover, archived))
            except APIRequestRejected as error:
                action, detail = Action.FAIL, str(error)
            self._hold_workloads(archived, action)
            if action in (Action.UNCHANGED, Action.SKIP):
                self._untouched.add(archived.id)
            if action == Action.FAIL and self._is_generated(archived):
                # The label on the namespace tells the next run that it may replace the generated account.
                postponed.pop(ObjectID("v1", "Namespace", "", archived.id.namespace), None)
            elif action != Action.FAIL and group_kind(archived) == QUOTA:
                self._quotas.append(archived.id)
            yield RecoveryOutcome(action, str(archived.id), detail)
            while self._unfinished:
                written = self._unfinished.pop()
                if written.owners or group_kind(written) == NAMESPACE:
                    postponed[written.id] = written
                else:
                    yield from self._finish(written)
        for archived in postponed.values():
            yield from self._finish(archived)

    def _finish(self, archived: ArchivedObject) -> Iterator[RecoveryOutcome]:
        try:
            if not (self._dry_run or is_expired_job(archived)):  # A TTL can end during the recovery.
                created = self._rejected_statuses.pop(archived.id, None)
                if created and (note := restore_status(self._api, archived, created, self._controller)) not in (
                    "",
                    AS_FINISHED,
                ):
                    raise APIRequestRejected(HTTPStatus.CONFLICT, note)
                if self._overwrite and archived.owners:
                    # Until the owner was reverted too, its controller could copy a change to the object again.
                    retry_conflicts(partial(self._recover, archived))
                retry_conflicts(partial(finish_object, self._api, archived, self._selected))
        except APIRequestRejected as error:
            detail = (
                f"the object was written, but restoring its owner references, field managers or status failed: {error}"
                "; run the command again to retry"
            )
            yield RecoveryOutcome(Action.FAIL, str(archived.id), detail)

    def _hold_workloads(self, archived: ArchivedObject, action: Action) -> None:
        kind = group_kind(archived)
        if not skip_reason(archived, self._selected):
            self._held.hold_owners(archived)
        if action != Action.FAIL:
            # A deleted claim remains until its Pods have ended, so the archived workload may still have used it.
            if kind == CLAIM and archived.fields["metadata"].get("deletionTimestamp") and self._is_missing(archived.id):
                self._held.add_unusable_claim(archived.id)
        elif kind == VOLUME:
            self._held.add_unusable_claim(claim_of(archived))
        elif kind == CLAIM:
            if not self._volumes.is_intact(archived):
                self._held.add_missing(archived)
        elif self._is_missing(archived.id) or self._held.claim_reason(archived):
            self._held.add_missing(archived)

    def _is_missing(self, object_id: ObjectID) -> bool:
        try:
            return self._api.get(object_id) is None
        except APIRequestRejected:
            return True

    def _check_namespaces(self) -> None:
        for archived in self._objects:
            if archived.id[:2] != ("v1", "Namespace"):
                continue
            try:
                current = self._api.get(archived.id)
            except APIRequestRejected:
                continue  # A user who may not read namespaces can still recover objects in an existing namespace.
            if current is not None and current["metadata"].get("deletionTimestamp"):
                raise BackupError(
                    f"namespace {archived.id.name} is still being deleted. Run the command again when it is gone"
                )

    def _recover(self, archived: ArchivedObject) -> Result:
        reason = self._orphans.get(archived.id) or skip_reason(archived, self._selected)
        if reason and not needs_old_revision(self._api, archived, self._selected):
            return Action.SKIP, reason
        archived = self._in_served_version(archived)
        try:
            current = self._api.get(archived.id)
        except APIRequestRejected as error:
            is_needed_by_others = archived.is_prerequisite or group_kind(archived) == NAMESPACE
            if error.status == HTTPStatus.FORBIDDEN and is_needed_by_others:
                return Action.SKIP, "the user in the kubeconfig file may not read this object, so it was not checked"
            raise
        if group_kind(archived) == VOLUME and not (current and marker_of(current) == archived.uid):
            return self._recover_volume(archived, current)
        if current is None:
            return self._create(archived)
        other_volume = self._volumes.check_volume(archived, current) if group_kind(archived) == CLAIM else None
        if other_volume and other_volume[0] == Action.FAIL:
            return other_volume
        return _combine(self._handle_existing(archived, current), other_volume)

    def _recover_volume(self, archived: ArchivedObject, current: Object | None) -> Result:
        if current is None and not archived.is_prerequisite:
            return self._create(archived)
        binding = self._volumes.recover_volume(archived, current, self._create)
        if current is None or archived.is_prerequisite:
            return binding
        may_harm = self._overwrite and binding[0] != Action.REBIND and not current["metadata"].get("deletionTimestamp")
        if may_harm and (risk := overwrite_risk(archived, current)):
            return Action.FAIL, risk
        compared = self._handle_existing(archived, self._api.get(archived.id) or current)
        return _combine(binding, compared) if compared[0] == Action.SKIP else _combine(compared, binding)

    def _in_served_version(self, archived: ArchivedObject) -> ArchivedObject:
        """Convert an object to a version that the API server serves, if its stored version is not served."""
        if group_kind(archived) in self._new_kinds and not self._dry_run:
            self._new_kinds.discard(group_kind(archived))
            poll(partial(self._api.in_served_version, archived.id), NEW_KIND_SECONDS)
        served = self._api.in_served_version(archived.id)
        if served is None or self._api.serves(archived.id):
            return archived
        if archived.has_conversion_webhook:
            raise APIRequestRejected(
                HTTPStatus.NOT_FOUND,
                f"the object is stored as {archived.id.api_version}, which is not served and needs a conversion "
                "webhook; set 'served: true' for that version in the definition, and run the command again",
            )
        if not archived.is_custom:  # For example, Kubernetes 1.34 stores ResourceClaims as v1beta2 and serves only v1.
            self._api.reject_unknown_fields(served)
        return replace(archived, fields={**archived.fields, "apiVersion": served.api_version})

    # -- Missing objects ---------------------------------------------------------------------------------------------

    def _create(self, archived: ArchivedObject) -> Result:
        manifest, kind = to_manifest(archived), group_kind(archived)
        if kind not in self._new_kinds and not self._api.serves(archived.id):
            return Action.FAIL, f"the API server does not serve {archived.id.kind} in {archived.id.api_version}"
        if is_past_run(self._api, archived, self._selected):
            return Action.SKIP, (
                "the Job's CronJob still exists, so the Job has probably finished; to run the Job again, pass "
                f"--kind job/{archived.id.name}"
            )
        if has_running_deployment(self._api, archived, self._selected):
            manifest["spec"]["replicas"] = 0  # The Deployment decides whether this revision runs.
        if reason := self._held.reason(archived) or self._lost_fields_reason(archived):
            return Action.FAIL, reason
        notes = [self._volumes.choose_volume(archived, manifest) if kind == CLAIM else ""]
        if lost := ", ".join(f"{each['kind']} {each['name']}" for each in self._lost_owners(archived)):
            notes.append(f"the recovered object omits the ownerReferences to these deleted owners: {lost}")
        notes.append(_describe_unknown_fields(archived))
        # A user who may only create objects could never remove the label UNFINISHED.
        needs_second_pass = archived.owners or has_lasting_status(archived)
        is_marked = bool(self._dry_run or needs_second_pass or self._api.may_modify(archived.id))
        if not is_marked:
            notes.append("the field managers were not restored, because the user may not update the object")
        if not self._dry_run:
            if kind in WORKLOADS or archived.is_custom:
                notes += self._wait_for_quotas()
            create = (
                partial(create_finished_job, self._api, archived) if is_finished_job(archived) else self._api.create
            )
            created = self._write(create, _marked(manifest, archived.uid) if is_marked else manifest, notes)
            notes.append(self._restore_status(archived, created))
        elif is_finished_job(archived):
            notes.append(PREVIEW)
        if is_finished_job(archived) and TTL in manifest["spec"] and not keeps_ttl(archived):
            notes.append(f"the recovered Job omits {TTL}, so that its operator finds it")
        self._note_created(archived, is_marked=is_marked)
        return Action.CREATE, "; ".join(filter(None, notes))

    def _restore_status(self, archived: ArchivedObject, created: Object) -> str:
        try:
            return "" if self._dry_run else restore_status(self._api, archived, created, self._controller)
        except APIRequestRejected:
            # A webhook may require the object's owner, so the second pass tries again and reports a failure.
            self._rejected_statuses[archived.id] = created
            return ""

    def _note_created(self, archived: ArchivedObject, *, is_marked: bool = True) -> None:
        self._exposed += custom_owners(archived, self._selected)
        if archived.is_custom and has_lasting_status(archived):
            self._exposed.append(archived)
        if is_marked:
            self._unfinished.append(archived)
        if group_kind(archived) == CRD:
            self._expect_kind(archived.fields)
        elif group_kind(archived) == NAMESPACE:
            self._new_namespaces.add(archived.id.name)

    def _expect_kind(self, definition: Object) -> None:
        self._new_kinds.add((definition["spec"]["group"], definition["spec"]["names"]["kind"]))

    def _wait_for_quotas(self) -> list[str]:
        """Wait for the status of each quota, without which the API server ignores the quota. Return any warnings."""

        def is_enforced(quota: ObjectID) -> bool:
            current = self._api.get(quota) or {}
            return not current.get("spec", {}).get("hard") or bool(current.get("status", {}).get("hard"))

        quotas, self._quotas = self._quotas, []
        if poll(lambda: all(map(is_enforced, quotas)), QUOTA_SECONDS):
            return []
        return [
            f"{each} is not enforced yet, so check kube-controller-manager" for each in quotas if not is_enforced(each)
        ]

    def _write(self, send: Callable[[Object], Object], manifest: Object, notes: list[str]) -> Object:
        """Create or replace an object. Add to ``notes`` each address of a Service that had to be replaced."""
        while True:
            try:
                return send(manifest)
            except APIRequestRejected as error:
                if "status unknown for quota" in str(error):
                    self._quota_deadline = self._quota_deadline or time.monotonic() + NEW_KIND_SECONDS
                    if time.monotonic() > self._quota_deadline:
                        raise
                    time.sleep(0.5)
                elif ObjectID.of(manifest).key[:2] == SERVICE and (
                    note := release_rejected_address(manifest, str(error))
                ):
                    notes.append(note)
                else:
                    raise

    def _lost_owners(self, archived: ArchivedObject) -> list[Object]:
        owners = ((each, owner_id(archived, each)) for each in archived.owners)
        return [
            each for each, owner in owners if not (is_recovered(owner, self._selected) or find_owner(self._api, owner))
        ]

    # -- Existing objects --------------------------------------------------------------------------------------------

    def _handle_existing(self, archived: ArchivedObject, current: Object) -> Result:
        if current["metadata"].get("deletionTimestamp"):
            return Action.FAIL, "the object is still being deleted; run the command again when it is gone"
        if group_kind(archived) == CRD and any(each["served"] for each in current["spec"]["versions"]):
            self._expect_kind(current)  # An interrupted run may have created the definition a moment ago.
        marker, is_generated = marker_of(current), self._is_generated(archived)
        changes = {} if archived.is_prerequisite else self._find_changes(archived, current)
        paths = ", ".join(".".join(path) for path in list(changes)[:10]) + (" and more" if len(changes) > 10 else "")
        if is_finished_job(archived) and any(path[0] == "spec" for path in changes):
            if marker != archived.uid:
                return Action.SKIP, "the Job had finished, and a Job with another spec now has its name"
            changes = {}  # Admission changed the Pod template, which is immutable and is never used.
        is_written = changes and (is_generated or self._overwrite)
        omitted = _describe_unknown_fields(archived)
        notes = [paths and f"the object differed in {paths}", omitted]
        if is_written and any(path[0] == "spec" for path in changes) and (held := self._held.claim_reason(archived)):
            return Action.FAIL, held  # The change could scale up a workload that the user has stopped.
        if is_written and (reason := self._lost_fields_reason(archived)):
            return Action.FAIL, reason
        if is_written:
            marker = archived.uid if is_generated or marker == archived.uid else OVERWRITTEN
            send = partial(overwrite_object, self._api, current, dry_run=self._dry_run)
            try:
                current = self._write(send, _marked(revert(current, changes), marker), notes)
            except APIRequestRejected as error:
                # A preview also works for a read-only user, and with webhooks that reject dry runs.
                if not self._dry_run or error.status in (HTTPStatus.UNPROCESSABLE_ENTITY, HTTPStatus.CONFLICT):
                    raise
        if is_generated and not (changes or marker):
            return Action.CREATE, omitted
        if marker == archived.uid:
            self._note_created(archived)
            earlier = "" if is_generated else "an earlier, interrupted recovery already created the object"
            return Action.CREATE, "; ".join(filter(None, (earlier, omitted, self._restore_status(archived, current))))
        if is_written or (marker == OVERWRITTEN and not changes):
            self._unfinished.append(archived)
            return Action.OVERWRITE, "; ".join(filter(None, notes))
        if changes:
            return Action.SKIP, (
                f"the object exists with contents that differ from the backup in {paths}; pass --overwrite to "
                "replace it"
            )
        return Action.UNCHANGED, ""

    def _lost_fields_reason(self, archived: ArchivedObject) -> str:
        """Return why an object would be wrong without the fields that could not be decoded, or "".

        A newer Kubernetes version stores most of its unset fields as zero or empty, and it computes the status again.
        """
        lost = [
            path for path in archived.unknown_fields if not (path.endswith((ZERO, EMPTY)) or path.startswith("status."))
        ]
        if self._omit_fields or not lost:
            return ""
        return (
            f"this version of pyetcd cannot decode these fields: {', '.join(dict.fromkeys(lost))}; export the object "
            "with 'pyetcd backup serve --kube-apiserver', or pass --accept-omitted-fields to recover it without them"
        )

    def _is_generated(self, archived: ArchivedObject) -> bool:
        """Return whether the object is the default account, which Kubernetes creates in each new namespace."""
        namespace = archived.id.namespace
        return namespace in self._new_namespaces and archived.id.key == ("", "ServiceAccount", namespace, "default")

    def _find_changes(self, archived: ArchivedObject, current: Object) -> Changes:
        # If this recovery created the object, any other status is newer.
        with_status = not self._api.has_status_subresource(archived.id) and marker_of(current) != archived.uid
        compare = partial(find_changes, with_status=with_status)
        if changes := compare(archived, current):
            # The API server adds defaults when it reads an object. A dry run adds them to the archived values too.
            try:
                defaulted = self._api.replace(revert(current, changes), dry_run=True)
                changes = changes if compare(replace(archived, fields=defaulted), current) else {}
            except APIRequestRejected as error:
                if error.status == HTTPStatus.CONFLICT:
                    raise
        present = current["metadata"].get("ownerReferences") or []
        if present != archived.owners and marker_of(current) not in (archived.uid, OVERWRITTEN):
            kept = [each for each in present if (each["kind"], each["name"]) in _names(archived.owners)]
            if kept != present or _names(archived.owners) - _names(kept) - _names(self._lost_owners(archived)):
                changes["metadata", "ownerReferences"] = kept  # The second pass adds the missing references.
        return changes


def _combine(first: Result, second: Result | None) -> Result:
    """Merge two results for one object. The first action counts, unless it says that nothing happened."""
    if second is None:
        return first
    return (second if first[0] == Action.UNCHANGED else first)[0], "; ".join(filter(None, (first[1], second[1])))


def _names(references: list[Object]) -> set[tuple[str, str]]:
    return {(each["kind"], each["name"]) for each in references}


def _marked(manifest: Object, marker: str) -> Object:
    metadata = manifest["metadata"]
    return {**manifest, "metadata": {**metadata, "labels": {**(metadata.get("labels") or {}), UNFINISHED: marker}}}


def _describe_unknown_fields(archived: ArchivedObject) -> str:
    names = ", ".join(dict.fromkeys(archived.unknown_fields))
    return names and f"the recovered object omits fields that this version of pyetcd cannot decode: {names}"
