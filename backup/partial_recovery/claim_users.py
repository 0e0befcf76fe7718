"""Find the PersistentVolumeClaims that an object makes Kubernetes mount. This module does no I/O."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from ..kubernetes.protobuf_objects import Object


def mounted_claims(fields: Object) -> list[str]:
    """Return the names of the claims that a workload or a custom resource refers to or generates."""
    return [*_named_claims(fields.get("spec")), *generated_claims(fields)]


def generated_claims(fields: Object) -> list[str]:
    """Return the names of the claims that Kubernetes creates with an empty volume if they are missing."""
    kind, name = (fields["apiVersion"], fields["kind"]), fields["metadata"]["name"]
    spec = fields.get("spec") or {}
    if kind == ("v1", "Pod"):
        return [f"{name}-{each['name']}" for each in spec.get("volumes", ()) if "ephemeral" in each]
    if kind != ("apps/v1", "StatefulSet"):
        return []
    start = spec.get("ordinals", {}).get("start", 0)
    return [
        f"{template.get('metadata', {}).get('name')}-{name}-{ordinal}"
        for template in spec.get("volumeClaimTemplates", ())
        for ordinal in range(start, start + spec.get("replicas", 1))
    ]


def _named_claims(value: Any) -> Iterator[str]:
    if isinstance(value, dict):
        if isinstance(value.get("claimName"), str):
            yield value["claimName"]
        value = list(value.values())
    if isinstance(value, list):
        for each in value:
            yield from _named_claims(each)
