"""Compares the objects at the end of a run with those of the clean runs."""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase
from os.path import commonprefix
from typing import Any, NamedTuple

from pyetcd.testing.kubernetes.exploration.points import WORD, Vocabulary, object_name

_VOLATILE = (
    *(f"metadata.{name}" for name in ("name", "namespace", "uid", "generation", "managedFields", "creationTimestamp")),
    "metadata.annotations.deployment.kubernetes.io/revision",
    "metadata.annotations.*/touch-dummy",  # kopf writes it to schedule a retry.
    "*.resourceVersion",
    "status.*.observedGeneration",
    "services/*:spec.*[nN]odePort",
)
_UID = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_TIME = re.compile(r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[-+]\d\d:?\d\d)?")
_RANDOM_TEXT = re.compile(r'"(?=.*[A-Za-z])[^\s:]{8,}"')  # such as a password, but not a time or a counter
_EXISTENCE, _UNCHANGED, _ABSENT = "", "its original value", "nothing"

Fields = dict[tuple[str, str], list[str]]
"""The sorted values for each object and field. Objects with generated names share an entry."""


class Change(NamedTuple):
    """An object at the checkpoint and now. It is empty where it does not exist."""

    plural: str
    old: dict[str, Any]
    new: dict[str, Any]

    @property
    def metadata(self) -> Any:
        return (self.new or self.old)["metadata"]


class ExpectedState:
    """What the clean runs agree on.

    Attributes:
        unstable: The objects and fields that exist in only some clean runs, or whose values differ.
    """

    def __init__(self, clean: Sequence[list[Change]], vocabulary: Vocabulary, ignore: Sequence[str]) -> None:
        self._vocabulary, self._ignore = vocabulary, (*_VOLATILE, *ignore)
        self._existing: set[str] = set()
        self._clean = [self._fields(each) for each in clean]
        self.unstable = {
            key for one in self._clean for key in one if any(other.get(key) != one[key] for other in self._clean)
        }
        copies = defaultdict(list)
        for key in sorted(self.unstable):
            values = tuple(",".join(each.get(key, ())) for each in self._clean)
            if all(map(_RANDOM_TEXT.fullmatch, values)):
                copies[values].append(key)
        self._copies = [(first, key) for first, *others in copies.values() for key in others]

    def differences(self, changes: list[Change]) -> list[str]:
        expected, found = self._clean[0], self._fields(changes)
        lines, miscounted = [], set()
        subtrees = _one_sided_subtrees(expected, found, self.unstable)
        for key in sorted(expected.keys() | found.keys()):
            (name, path), wanted, values = key, expected.get(key, []), found.get(key, [])
            is_tolerated = key in self.unstable and any(len(each.get(key, ())) == len(values) for each in self._clean)
            if wanted == values or is_tolerated or name in miscounted:
                continue
            if len(paths := subtrees.get(key, [])) > 1:
                if path == paths[0]:
                    lines.append(self._describe_subtree(name, paths, is_missing=bool(wanted)))
                continue
            if path != _EXISTENCE:
                lines.append(f"{name}: {path}: {self._contrast(name, wanted, values)}")
                continue
            miscounted.add(name)
            counts = [int(not each) if name in self._existing else len(each) for each in (wanted, values)]
            lines.append(f"{name}: expected {counts[0]} of these objects, found {counts[1]}")
        return lines + [
            f"{': '.join(copy)}: expected the same value as {': '.join(first)}"
            for first, copy in self._copies
            if first in found and copy in found and found[first] != found[copy]
        ]

    def _describe_subtree(self, name: str, paths: list[str], is_missing: bool) -> str:
        root = commonprefix(paths).rpartition(".")[0]  # noqa: RUF071  # These are not file paths.
        shown = ", ".join(each.removeprefix(f"{root}.") for each in paths[:3]) + ", ..." * (len(paths) > 3)
        fields = [f"{len(paths)} fields ({shown})"]
        return f"{name}: {root}: {self._contrast(name, fields * is_missing, fields * (not is_missing))}"

    def _contrast(self, name: str, *sides: list[str]) -> str:
        texts = [", ".join(each) or (_UNCHANGED if name in self._existing else _ABSENT) for each in sides]
        start = max(0, len(commonprefix(texts)) - 80)  # noqa: RUF071  # The texts are not paths.
        expected, found = (("..." if start else "") + each[start : start + 200] for each in texts)
        return f"expected {expected}, found {found}"

    def _name(self, change: Change) -> str:
        name = object_name(change.metadata)
        return f"{change.plural}/{name if change.old else self._vocabulary.mask(name)}"

    def _fields(self, changes: list[Change]) -> Fields:
        """Only references to existing objects are masked, so that a dangling reference remains a difference."""
        created = [each for each in changes if not each.old]
        uids = {each.metadata.get("uid"): f"<UID of {self._name(each)}>" for each in created}
        names = " ".join(f"{each.metadata.get('namespace', '')} {each.metadata['name']}" for each in created)
        generated = set(filter(self._vocabulary.is_generated, WORD.findall(names)))

        def mask(text: str) -> str:
            text = _TIME.sub("<time>", _UID.sub(lambda found: uids.get(found[0], "<UID>"), text))
            return WORD.sub(lambda found: "*" if found[0] in generated else found[0], text)

        fields: Fields = defaultdict(list)
        for change in changes:
            name = self._name(change)
            old, new = (
                {path: mask(value) for path, value in self._flatten(name, "", _with_relative_generation(each))}
                for each in change[1:]
            )
            if change.old:
                self._existing.add(name)
            if not (change.old and change.new) and not self._is_ignored(name, _EXISTENCE):
                fields[name, _EXISTENCE].append("")
            for path in old.keys() | new.keys():
                if change.new and old.get(path) != new.get(path):
                    fields[name, mask(path)].append(new.get(path, _ABSENT))
        return {key: sorted(values) for key, values in fields.items()}

    def _is_ignored(self, name: str, path: str) -> bool:
        return any(fnmatchcase(text, pattern) for pattern in self._ignore for text in (path or name, f"{name}:{path}"))

    def _flatten(self, name: str, path: str, value: Any) -> Iterator[tuple[str, str]]:
        if self._is_ignored(name, path):
            return
        if value == {} and path.startswith("spec."):  # For example, an empty ingress rule allows all traffic.
            yield path, "{}"
        if isinstance(value, list):
            if path.endswith((".conditions", ".finalizers", ".ownerReferences")):  # Their order has no meaning.
                value = sorted(value, key=_identity)
            value = dict(enumerate(value))
        if isinstance(value, dict):
            for key, inner in value.items():
                yield from self._flatten(name, f"{path}.{key}" if path else key, inner)
        elif name.startswith("services/") and path.startswith("spec.clusterIP") and value != "None":
            yield path, "<address>"
        elif value is not None:
            yield path, json.dumps(value, ensure_ascii=False)


def _one_sided_subtrees(expected: Fields, found: Fields, unstable: set[tuple[str, str]]) -> Fields:
    """For each field in a subtree that only one side has, return the paths of all fields in that subtree."""

    def parents(name: str, path: str) -> list[tuple[str, str]]:
        return [(name, path[:at]) for at, character in enumerate(path) if character == "."]

    subtrees = {}
    for one, other in ((expected, found), (found, expected)):
        present = {parent for key in other for parent in parents(*key)}
        by_root: Fields = defaultdict(list)
        for key in sorted(one.keys() - other.keys() - unstable):
            if root := next((each for each in parents(*key) if each not in present), None):
                by_root[root].append(key[1])
                subtrees[key] = by_root[root]
    return subtrees


def _with_relative_generation(found: dict[str, Any]) -> dict[str, Any]:
    match found:
        case {"metadata": {"generation": current}, "status": {"observedGeneration": observed}}:
            state = "<current>" if observed == current else "<out of date>"
            return found | {"status": found["status"] | {"observedGeneration": state}}
    return found


def _identity(item: object) -> str:
    return str([item.get(key) for key in ("type", "kind", "name")] if isinstance(item, dict) else item)
