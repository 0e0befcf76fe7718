"""Hold back the workloads and custom resources that would do harm without an object that was not recovered."""

from __future__ import annotations

from collections.abc import Iterable

from ..kubernetes.key_layout import CLAIMS
from .claim_users import mounted_claims
from .finished_jobs import is_finished_job
from .kubernetes_api import ObjectID
from .kubernetes_manifests import CLAIM, POLICIES, WORKLOADS, group_kind
from .object_selection import ArchivedObject


class HeldWorkloads:
    """Collects the failures of a recovery. ``unreadable`` has the etcd keys that could not be decoded."""

    def __init__(self, unreadable: Iterable[str]) -> None:
        self._policies: dict[str, ObjectID] = {}  # by namespace
        self._dependents: dict[str, ObjectID] = {}  # by the archived UID of the owner
        self._claims_of_owners: dict[str, str] = {}  # an unusable claim's name, by the archived UID of the owner
        self._claims = {tuple(key.split("/")[-2:]) for key in unreadable if CLAIMS.decode() in key}

    def add_missing(self, archived: ArchivedObject) -> None:
        self._dependents.update((owner["uid"], archived.id) for owner in archived.owners)
        if group_kind(archived) in POLICIES:
            self._policies[archived.id.namespace] = archived.id
        elif group_kind(archived) == CLAIM:
            self.add_unusable_claim(archived.id)
            self._claims_of_owners.update((owner["uid"], archived.id.name) for owner in archived.owners)

    def hold_owners(self, archived: ArchivedObject) -> None:
        """Hold back the custom resources whose operators would start this workload without its claim."""
        if name := self._unusable_claim(archived):
            self._claims_of_owners.update((owner["uid"], name) for owner in archived.owners)

    def add_unusable_claim(self, claim: ObjectID) -> None:
        self._claims.add((claim.namespace, claim.name))

    def reason(self, archived: ArchivedObject) -> str:
        """Return why an object must not be created, or ""."""
        if _starts_pods(archived) and (policy := self._policies.get(archived.id.namespace)):
            return (
                f"the workload was not started, because {policy} is missing; fix that failure and run the command "
                f"again, or pass --kind {archived.id.kind} to recover the workload alone"
            )
        if archived.is_custom and (dependent := self._dependents.get(archived.uid)):
            return (
                f"the object was not created, because its operator could generate a replacement for {dependent}; fix "
                "that failure or create that dependent yourself, and run the command again"
            )
        return self.claim_reason(archived)

    def claim_reason(self, archived: ArchivedObject) -> str:
        """Return why an object would start Pods without their data, or ""."""
        name = self._unusable_claim(archived)
        return name and (
            f"the workload was not started, because its claim {name} was not restored; restore the claim and run the "
            "command again, or provide another claim with that name and pass --kind "
            f"{archived.id.kind}/{archived.id.name}"
        )

    def _unusable_claim(self, archived: ArchivedObject) -> str:
        if self._claims and (_starts_pods(archived) or archived.is_custom):
            for name in mounted_claims(archived.fields):
                if (archived.id.namespace, name) in self._claims:
                    return name
        return self._claims_of_owners.get(archived.uid, "") if archived.is_custom else ""


def _starts_pods(archived: ArchivedObject) -> bool:
    return group_kind(archived) in WORKLOADS and not is_finished_job(archived)
