"""Stands in for a storage driver and a cloud's load balancer controller."""

import time

from pyetcd.testing.kubernetes.nodes.addresses import BALANCER_NETWORK, free_addresses
from pyetcd.testing.kubernetes.nodes.connection import path_of
from pyetcd.testing.kubernetes.nodes.step import Json
from pyetcd.testing.kubernetes.nodes.work_loop import WorkLoop

DRIVER = "simulated.pyetcd.test"
_CLASSES = "/apis/storage.k8s.io/v1/storageclasses"
_IS_DEFAULT = "storageclass.kubernetes.io/is-default-class"
_REQUESTED = "volume.kubernetes.io/storage-provisioner"
"""The controller manager sets this annotation once a claim needs a new volume."""
_WAKE_UP = f"{DRIVER}/wake-up"
_WAKE_UP_SECONDS = 3.0


class Provisioner:
    """Creates, expands and deletes the volumes of claims, and gives each LoadBalancer Service an address."""

    def __init__(self, loop: WorkLoop) -> None:
        self._loop = loop
        self._addresses = free_addresses(BALANCER_NETWORK, self._used_addresses)
        self._wake_up_at: dict[str, float | None] = {}
        loop.handle("persistentvolumeclaims", self._on_claim)
        loop.handle("persistentvolumes", self._on_volume)
        loop.handle("services", self._on_service)

    def add_default_class(self) -> None:
        """Create the StorageClass that kind has, unless the manifests have their own default."""
        classes = self._loop.api.send("GET", _CLASSES)["items"]
        if not any(each["metadata"].get("annotations", {}).get(_IS_DEFAULT) == "true" for each in classes):
            metadata = {"name": "standard", "annotations": {_IS_DEFAULT: "true"}}
            created = {"metadata": metadata, "provisioner": DRIVER, "allowVolumeExpansion": True}
            self._loop.api.send("POST", _CLASSES, created)

    def _on_claim(self, key: str, claim: Json | None) -> None:
        if claim is None or "deletionTimestamp" in claim["metadata"]:
            self._wake_up_at.pop(key, None)
            return
        spec, status, name = claim["spec"], claim["status"], f"pvc-{claim['metadata']['uid']}"
        size = {"storage": spec["resources"]["requests"]["storage"]}
        if not spec.get("volumeName") and _REQUESTED in claim["metadata"].get("annotations", {}):
            if name not in self._loop.objects["persistentvolumes"] and self._is_current(claim):
                self._provision(claim, name, size)
        elif spec.get("volumeName") == name and status.get("capacity", size) != size and self._is_current(claim):
            self._loop.api.send("PATCH", f"/api/v1/persistentvolumes/{name}", {"spec": {"capacity": size}})
            self._loop.write_status("persistentvolumeclaims", claim, status | {"capacity": size})
        if status.get("phase") == "Bound":
            self._wake_up_scheduler(key, claim)
        else:
            self._wake_up_at.pop(key, None)

    def _wake_up_scheduler(self, key: str, claim: Json) -> None:
        """Add and remove an annotation once, if a Pod still waits for the claim some seconds after it was bound.

        kube-scheduler 1.34 can miss the binding, probably because it retries the Pod before its own cache has the bound
        claim. It then tries again only after five minutes, or when the claim changes.
        """
        metadata, path = claim["metadata"], path_of("persistentvolumeclaims", claim)
        at = self._wake_up_at.setdefault(key, time.monotonic() + _WAKE_UP_SECONDS)
        if _WAKE_UP in metadata.get("annotations", {}):
            self._loop.api.send("PATCH", path, {"metadata": {"annotations": {_WAKE_UP: None}}})
        elif at is not None and (delay := at - time.monotonic()) > 0:
            self._loop.schedule("persistentvolumeclaims", key, delay)
        elif at is not None:
            if any(_waits_for(pod, metadata) for pod in self._loop.objects["pods"].values()):
                self._loop.api.send("PATCH", path, {"metadata": {"annotations": {_WAKE_UP: ""}}})
            self._wake_up_at[key] = None

    def _is_current(self, claim: Json) -> bool:
        """Check the cache before a write to another object, which would otherwise outlast a reset."""
        found = self._loop.api.send("GET", path_of("persistentvolumeclaims", claim))
        return bool(found and found["metadata"]["resourceVersion"] == claim["metadata"]["resourceVersion"])

    def _provision(self, claim: Json, name: str, size: Json) -> None:
        metadata, spec = claim["metadata"], claim["spec"]
        if (storage := self._loop.api.send("GET", f"{_CLASSES}/{spec.get('storageClassName')}")) is None:
            return
        reference = {field: metadata[field] for field in ("namespace", "name", "uid")}
        volume = {field: spec[field] for field in ("accessModes", "storageClassName", "volumeMode")} | {
            "capacity": size,
            "claimRef": reference | {"apiVersion": "v1", "kind": "PersistentVolumeClaim"},
            "persistentVolumeReclaimPolicy": storage["reclaimPolicy"],
            "csi": {"driver": DRIVER, "volumeHandle": name},
        }
        own = {"name": name, "annotations": {"pv.kubernetes.io/provisioned-by": DRIVER}}
        self._loop.api.send("POST", "/api/v1/persistentvolumes", {"metadata": own, "spec": volume})

    def _on_volume(self, key: str, volume: Json | None) -> None:
        match volume:
            case {
                "metadata": metadata,
                "spec": {"csi": {"driver": driver}, "persistentVolumeReclaimPolicy": "Delete"},
                "status": {"phase": "Released"},
            } if driver == DRIVER and "deletionTimestamp" not in metadata:
                unchanged = {"preconditions": {"resourceVersion": metadata["resourceVersion"]}}
                self._loop.api.send("DELETE", f"/api/v1/persistentvolumes/{key}", unchanged)

    def _on_service(self, key: str, service: Json | None) -> None:
        if service is None or service["spec"]["type"] != "LoadBalancer" or "loadBalancerClass" in service["spec"]:
            return
        if not service["status"].get("loadBalancer"):
            address = service["spec"].get("loadBalancerIP") or next(self._addresses)
            balancer = {"loadBalancer": {"ingress": [{"ip": address}]}}
            self._loop.write_status("services", service, service["status"] | balancer)

    def _used_addresses(self) -> set[str]:
        balancers = (each["status"].get("loadBalancer", {}) for each in self._loop.objects["services"].values())
        return {entry.get("ip") for each in balancers for entry in each.get("ingress", ())}


def _waits_for(pod: Json, claim: Json) -> bool:
    """Return whether a Pod is unschedulable for unbound claims, and uses the claim whose metadata is ``claim``."""
    if pod["spec"].get("nodeName") or pod["metadata"]["namespace"] != claim["namespace"]:
        return False
    used = (
        each.get("persistentVolumeClaim", {}).get("claimName", f"{pod['metadata']['name']}-{each['name']}")
        for each in pod["spec"].get("volumes", ())
    )
    messages = (each.get("message", "") for each in pod["status"].get("conditions", ()))
    return claim["name"] in used and any("unbound immediate PersistentVolumeClaims" in each for each in messages)
