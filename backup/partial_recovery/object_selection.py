"""Select the archived Kubernetes objects to recover, together with their prerequisites.

The prerequisites of an object are its Namespace, the CustomResourceDefinition of its kind and, for a
PersistentVolumeClaim, its PersistentVolume.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping
from copy import deepcopy
from dataclasses import dataclass, field
from functools import cached_property
from typing import NamedTuple

from ..errors import BackupError
from ..kubernetes.compression import decompress
from ..kubernetes.encryption import EncryptionKeys, decrypt
from ..kubernetes.key_layout import CLAIMS, DEFINITIONS, IGNORED, NAMESPACES, SYSTEM_NAMESPACE, VOLUMES
from ..kubernetes.object_format import is_object
from ..kubernetes.protobuf_objects import EMPTY, MAGIC, ZERO, Object, decode_object
from ..value_format import format_key
from .claim_users import generated_claims, mounted_claims
from .kind_names import Aliases, aliases_of, names_kind
from .kubernetes_api import ObjectID


class ObjectQuery(NamedTuple):
    """A query that selects the Kubernetes objects to recover. An empty field matches every object."""

    namespace: str = ""
    kind: str = ""
    name: str = ""

    def normalized(self) -> ObjectQuery:
        """If this query names a Namespace object, return a query for everything in that namespace.

        A kind of the form ``KIND/NAME`` is split into its parts.
        """
        kind, _, name = self.kind.partition("/")
        name = name or self.name
        is_namespace = "," not in kind and names_kind(kind, "", "Namespace", {("", "Namespace"): {"ns", "namespaces"}})
        return ObjectQuery(name) if name and is_namespace else ObjectQuery(self.namespace, kind, name)

    def may_need(self, key: bytes) -> bool:
        """Return whether an etcd key might hold an object that this query needs.

        The query needs the matching objects and their prerequisites, such as their Namespace.
        """
        if not self.namespace or f"/{self.namespace}/".encode() in key:
            return True
        suffixes = (NAMESPACES + self.namespace.encode(), SYSTEM_NAMESPACE)
        return key.endswith(suffixes) or DEFINITIONS in key or VOLUMES in key


@dataclass
class ArchivedObject:
    """An object as it was stored in etcd.

    Attributes:
        fields: The object in its JSON form.
        unknown_fields: The paths of the protobuf fields that could not be decoded.
        is_custom: Whether a CustomResourceDefinition defines the object's kind.
        is_prerequisite: Whether the object is recovered only because other objects need it.
        has_conversion_webhook: Whether the versions of the object's kind can have different fields.
        is_named: Whether the user selected the object by its name.
    """

    fields: Object
    unknown_fields: list[str] = field(default_factory=list)
    is_custom: bool = False
    is_prerequisite: bool = False
    has_conversion_webhook: bool = False
    is_named: bool = False

    @cached_property
    def id(self) -> ObjectID:
        return ObjectID.of(self.fields)

    @property
    def uid(self) -> str:
        return str(self.fields["metadata"].get("uid", ""))

    @property
    def owners(self) -> list[Object]:
        return list(self.fields["metadata"].get("ownerReferences") or ())


class ObjectSelector:
    """Finds Kubernetes objects among the archived etcd keys.

    Attributes:
        unreadable: Maps each key that could not be decoded to its error message. Only keys that may hold a selected
            object are included.
        unchecked: The same for the keys that were read only to look for dependents of built-in objects.
    """

    def __init__(self, values: Mapping[bytes, bytes], etcd_prefix: str, encryption_keys: EncryptionKeys) -> None:
        """Create a selector for ``values``, which maps archived etcd keys to their values.

        ``etcd_prefix`` is the API server's key prefix, such as ``/registry``. If it is empty, the prefix is detected
        from the keys, and BackupError is raised if the detection fails.
        """
        self._prefix = f"/{etcd_prefix.strip('/')}".rstrip("/").encode() if etcd_prefix else _detect_prefix(values)
        paths = ((key[len(self._prefix) :], value) for key, value in values.items() if key.startswith(self._prefix))
        self._values = {path: value for path, value in paths if path[:1] == b"/" and not path.startswith(IGNORED)}
        self._encryption_keys = encryption_keys
        self._decoded: dict[bytes, ArchivedObject] = {}
        self.unreadable: dict[str, str] = {}
        self.unchecked: dict[str, str] = {}

    def select(self, query: ObjectQuery, discovered: Iterable[tuple[str, Object]] = ()) -> list[ArchivedObject]:
        """Return the objects that match ``query``, together with their dependents (the objects that they own).

        The result also includes any Namespaces, CustomResourceDefinitions, volumes and generated claims that these
        objects need. ``discovered`` is the result of API discovery, which provides plural and short names.

        Raises BackupError if ``query`` has a kind and a name, and more than one object matches. Also raises
        BackupError if only some kinds in a list are known.
        """
        if query.kind:
            specs = (self._decoded[path].fields["spec"] for path in self._definition_paths.values())
            aliases = aliases_of([*discovered, *((spec["group"], spec["names"]) for spec in specs)])
            selected = self._with_dependents(self._matching(query, aliases))
            known = {*aliases, *(each.id.key[:2] for each in selected)}
            for name in query.kind.split(",") if selected else ():
                if name.strip() and not any(names_kind(name, *kind, aliases) for kind in known):
                    raise BackupError(
                        f"--kind contains the unknown kind {name!r}. To list the kinds, run 'kubectl api-resources'"
                    )
        else:
            selected = list(self._in_namespace(query.namespace))
            namespace = self._prerequisite(NAMESPACES + query.namespace.encode())
            selected += [ArchivedObject(each.fields, each.unknown_fields) for each in namespace]
        for each in selected:
            if path := self._definition_paths.get((each.id.group, each.id.kind)):
                conversion = self._decoded[path].fields["spec"].get("conversion") or {}
                each.is_custom, each.has_conversion_webhook = True, conversion.get("strategy") == "Webhook"
        needed = [each for dependent in selected for each in self._prerequisites(dependent)]
        custom = {each.uid for each in selected if each.is_custom}
        for each in selected:
            # Like a StatefulSet, an operator can replace a missing claim with an empty one.
            has_operator = any(owner.get("uid") in custom for owner in each.owners)
            for name in (mounted_claims if has_operator else generated_claims)(each.fields):
                for claim in self._prerequisite(CLAIMS + f"{each.id.namespace}/{name}".encode()):
                    needed += (claim, *self._prerequisites(claim))
        return list({each.id: each for each in (*needed, *selected)}.values())

    @property
    def etcd_prefix(self) -> bytes:
        return self._prefix

    def key_of(self, selected: ArchivedObject) -> bytes:
        return self._prefix + next(path for path, each in self._decoded.items() if each.id == selected.id)

    def _matching(self, query: ObjectQuery, aliases: Aliases) -> list[ArchivedObject]:
        kinds = [kind for group, kind in aliases if names_kind(query.kind, group, kind, aliases)]
        stems = tuple(each.lower().partition(".")[0][:-1] for each in kinds or query.kind.split(","))
        found = []
        for path in self._values:
            parts = path.decode(errors="replace").split("/")
            if (query.name and parts[-1] != query.name) or (query.namespace and parts[-2] != query.namespace):
                continue
            # The path tells whether an object that cannot be decoded has the requested kind.
            resource = parts[2] if "." in parts[1] and len(parts) > 2 else parts[1]
            each = self._decode(path, is_required=resource.startswith(stems))
            if each is None or query.namespace not in ("", each.id.namespace):
                continue
            if names_kind(query.kind, each.id.group, each.id.kind, aliases):
                each.is_named = bool(query.name)
                found.append(each)
        if query.name and len(found) > len({each.id.kind for each in found}):
            raise BackupError(
                f"several objects match: {', '.join(f'{each.id} ({each.id.api_version})' for each in found[:5])}. "
                "Pass --namespace, or pass the kind as KIND.GROUP"
            )
        return found

    def _in_namespace(self, namespace: str) -> Iterator[ArchivedObject]:
        for path in self._values:
            parts = path.split(b"/")
            if len(parts) > 3 and parts[-2] == namespace.encode():
                each = self._decode(path)
                if each is not None and each.id.namespace == namespace:
                    yield each

    def _with_dependents(self, selected: list[ArchivedObject]) -> list[ArchivedObject]:
        """Extend ``selected`` with all direct and indirect dependents of the selected Kubernetes objects.

        Kubernetes deletes dependents together with their owner, so the dependents must be recovered too. The
        dependents of a CustomResourceDefinition are the objects of its kind.
        """
        namespaces = {each.id.namespace.encode() for each in selected}
        owned: dict[str, list[ArchivedObject]] = {}
        required, self.unreadable = self.unreadable, {}
        for path in self._values:
            if (b"" in namespaces or path.split(b"/")[-2] in namespaces) and (dependent := self._decode(path)):
                for owner in dependent.owners:
                    owned.setdefault(owner.get("uid", ""), []).append(dependent)
                if definition := self._definition_paths.get(dependent.id.key[:2]):
                    owned.setdefault(self._decoded[definition].uid, []).append(dependent)
        for each in selected:  # The list grows during the loop.
            selected += owned.pop(each.uid, ())
        # An operator would replace a missing Secret with a new one, so its possible dependents must be readable.
        if not any(each.id.key[:2] in self._definition_paths for each in selected):
            self.unchecked, self.unreadable = self.unreadable, {}
        self.unreadable |= required
        return selected

    def _prerequisites(self, dependent: ArchivedObject) -> Iterable[ArchivedObject]:
        if dependent.id.namespace:
            yield from self._prerequisite(NAMESPACES + dependent.id.namespace.encode())
        if path := self._definition_paths.get((dependent.id.group, dependent.id.kind)):
            yield from self._prerequisite(path)
        if dependent.id[:2] == ("v1", "PersistentVolumeClaim"):
            yield from self._prerequisite(VOLUMES + dependent.fields["spec"].get("volumeName", "").encode())

    @cached_property
    def _definition_paths(self) -> dict[tuple[str, str], bytes]:
        """A mapping from a custom resource's ``(group, kind)`` to the etcd key of its CustomResourceDefinition.

        The etcd keys do not include the API server's key prefix.
        """
        paths = (path for path in self._values if path.startswith(DEFINITIONS))
        specs = ((path, each.fields["spec"]) for path in paths if (each := self._decode(path, is_required=False)))
        return {(spec["group"], spec["names"]["kind"]): path for path, spec in specs}

    def _prerequisite(self, path: bytes) -> list[ArchivedObject]:
        each = self._decode(path) if path in self._values else None
        return [] if each is None else [ArchivedObject(each.fields, each.unknown_fields, is_prerequisite=True)]

    def _decode(self, path: bytes, *, is_required: bool = True) -> ArchivedObject | None:
        if path not in self._decoded:
            try:
                self._decoded[path] = _parse(decrypt(self._prefix + path, self._values[path], self._encryption_keys))
            except ValueError as error:
                if is_required:
                    self.unreadable[format_key(self._prefix + path)] = str(error)
        return self._decoded.get(path)


def _parse(value: bytes) -> ArchivedObject:
    """Decode a Kubernetes object from its value in etcd.

    Raises ValueError if the value is not a Kubernetes object, or if a nonempty top-level field has no schema.
    """
    value = decompress(value)
    try:
        fields, unknown = decode_object(value) if value.startswith(MAGIC) else (json.loads(value), [])
    except (ValueError, RecursionError):
        fields, unknown = None, []
    if fields is None or not is_object(fields):
        raise ValueError("the value is not a Kubernetes object in protobuf or JSON format")
    if any("." not in path and not path.endswith((ZERO, EMPTY)) for path in unknown):
        raise ValueError(
            f"cannot decode the object, because pyetcd has no schema for {fields['kind']} in {fields['apiVersion']}"
        )
    if fields["apiVersion"] == "apiextensions.k8s.io/v1beta1":
        _convert_definition(fields)
    return ArchivedObject(fields, unknown)


def _convert_definition(definition: Object) -> None:
    """Convert a CustomResourceDefinition to v1.

    The API server stores these objects in the v1beta1 format, but no longer accepts v1beta1 in requests.
    """
    definition["apiVersion"] = "apiextensions.k8s.io/v1"
    spec = definition["spec"]
    spec.pop("version", None)
    shared = {name: spec.pop(name, None) for name in ("subresources", "additionalPrinterColumns", "selectableFields")}
    shared["schema"] = spec.pop("validation", None)
    for version in spec["versions"]:
        for name, value in shared.items():
            if value is not None:
                version.setdefault(name, deepcopy(value))
        for column in version.get("additionalPrinterColumns", ()):
            column["jsonPath"] = column.pop("JSONPath")
    conversion = spec.get("conversion") or {}
    webhook = {
        "clientConfig": conversion.pop("webhookClientConfig", None),
        "conversionReviewVersions": conversion.pop("conversionReviewVersions", None),
    }
    if conversion.get("strategy") == "Webhook":
        conversion["webhook"] = webhook


def _detect_prefix(keys: Iterable[bytes]) -> bytes:
    prefixes = sorted(key.removesuffix(SYSTEM_NAMESPACE) for key in keys if key.endswith(SYSTEM_NAMESPACE))
    if not prefixes:
        raise BackupError("the archive has no Kubernetes data at this revision. To recover other keys, use --prefix")
    if len(prefixes) > 1:
        names = ", ".join(map(format_key, prefixes))
        raise BackupError(
            f"the archive has the data of several Kubernetes clusters ({names}). Pass --etcd-prefix to select one "
            "cluster"
        )
    return prefixes[0]
