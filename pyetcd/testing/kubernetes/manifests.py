"""Applies manifest files, and waits until their custom resources are served."""

from __future__ import annotations

import json
import time
from collections.abc import Iterable, Iterator
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import quote

from pyetcd.go_compat.yaml import YamlSyntaxError, parse_documents
from pyetcd.testing.kubernetes.api_client import POLICY_SECONDS, APIClient, Resource, wait_until

_CRD = "CustomResourceDefinition"
_SUFFIXES = (".yaml", ".yml", ".json")
_KUSTOMIZE_FILES = ("kustomization", "kustomizeconfig")

Manifest = tuple[Path, dict[str, Any]]


def read_manifests(paths: Iterable[Path]) -> list[Manifest]:
    """Return the objects in the given files and directories. Raises OSError or ValueError for an unusable file."""
    manifests: list[Manifest] = []
    for path in paths:
        files = sorted(each for each in path.iterdir() if _is_manifest(each)) if path.is_dir() else [path]
        if not files:
            raise ValueError(f"{path} has no YAML or JSON manifest. Pass the directory that contains the manifests")
        for file in files:
            try:
                manifests += _objects(file, parse_documents(file.read_bytes()))
            except YamlSyntaxError as error:
                raise ValueError(f"{file} is not valid YAML or JSON: {error}") from None
    return manifests


def _is_manifest(file: Path) -> bool:
    return file.suffix.lower() in _SUFFIXES and file.stem not in _KUSTOMIZE_FILES


def _objects(file: Path, documents: list[Any]) -> Iterator[Manifest]:
    for document in documents:
        match document:
            case None | {"kind": "Kustomization"}:
                continue
            case {"kind": str(kind), "items": list(items)} if kind.endswith("List"):
                yield from _objects(file, items)
            case {"apiVersion": str(), "kind": str(), "metadata": {"name": str()}}:
                yield file, dict(document)
            case _:
                raise ValueError(f"{file} has an invalid object. Each object needs apiVersion, kind and metadata.name")


def apply_manifests(api: APIClient, manifests: list[Manifest]) -> bool:
    """Apply the CRDs, the namespaces and then the other objects. Return whether there was a CRD."""
    definitions = [each for each in manifests if each[1]["kind"] == _CRD]
    others = [each for each in manifests if each[1]["kind"] != _CRD]
    _apply(api, definitions)
    for file, definition in definitions:
        name = definition["metadata"]["name"]
        wait_until(partial(_is_served, api, file, definition["spec"]), f"{name} from {file} to be served")
    _apply(api, sorted(others, key=lambda each: each[1]["kind"] != "Namespace"))
    if any(found["kind"].endswith(("AdmissionPolicy", "AdmissionPolicyBinding")) for _, found in others):
        time.sleep(POLICY_SECONDS)
    return bool(definitions)


def _is_served(api: APIClient, file: Path, spec: dict[str, Any]) -> bool:
    served = [each for each in api.resources() if (each.group, each.plural) == (spec["group"], spec["names"]["plural"])]
    if {each.version for each in served} != {each["name"] for each in spec["versions"] if each.get("served")}:
        _check_names(api, file, f"{spec['names']['plural']}.{spec['group']}")
        return False
    for resource in served:
        api.wait_for_cache(resource)
    return True


def _check_names(api: APIClient, file: Path, name: str) -> None:
    """Raise ValueError if the API server has stored a CRD, but will not serve it because a name is taken."""
    status, body = api.send(f"/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{name}")
    conditions = json.loads(body)["status"].get("conditions") if status == 200 else None
    for each in conditions or ():
        if (each["type"], each["status"]) == ("NamesAccepted", "False"):
            raise ValueError(f"cannot load the {_CRD} {name!r} from {file}: {each['message']}. Change spec.names")


def _apply(api: APIClient, manifests: list[Manifest]) -> None:
    resources: dict[tuple[str, str], Resource] = {(each.api_version, each.kind): each for each in api.resources()}
    for file, found in manifests:
        metadata = found["metadata"]
        problem = f"cannot load the {found['kind']} {metadata['name']!r} from {file}"
        resource = resources.get((found["apiVersion"], found["kind"]))
        if resource is None:
            raise ValueError(f"{problem}: {found['apiVersion']} has no such kind. Check the version, or load its CRD")
        for name in ("uid", "resourceVersion", "managedFields"):  # present in the output of 'kubectl get'
            metadata.pop(name, None)
        path = resource.path(quote(str(metadata.get("namespace") or "default"), ""))
        status, body = api.send(f"{path}/{quote(metadata['name'], '')}?fieldManager=pyetcd&force=true", found)
        if status not in (200, 201):
            raise ValueError(f"{problem}: {json.loads(body)['message'] if body.startswith(b'{') else body.decode()}")
