"""Match the names by which kubectl refers to kinds, such as ``deploy`` or ``deployments.v1.apps``."""

from __future__ import annotations

import re
from collections.abc import Iterable

from ..kubernetes.protobuf_objects import Object

Aliases = dict[tuple[str, str], set[str]]
"""The lowercase names of each ``(group, kind)``."""


def aliases_of(resources: Iterable[tuple[str, Object]]) -> Aliases:
    """Collect names from pairs of a group and a discovery entry, or a group and a definition's ``spec.names``."""
    aliases: Aliases = {}
    for group, entry in resources:
        names = aliases.setdefault((group, entry["kind"]), set())
        names.update(filter(None, map(entry.get, ("name", "plural", "singular", "singularName"))))
        names.update(entry.get("shortNames") or (), entry.get("categories") or ())
    return aliases


def names_kind(text: str, group: str, kind: str, aliases: Aliases) -> bool:
    """Return whether a comma-separated list of ``NAME[.VERSION][.GROUP]`` includes a kind. GROUP can be shortened."""
    names = {kind.lower(), *aliases.get((group, kind), [f"{kind.lower()}s"])}
    for each in text.lower().split(","):
        name, dot, rest = each.strip().partition(".")
        groups = (rest, re.sub(r"^v\d+((alpha|beta)\d+)?(\.|$)", "", rest))
        if name in names and (not dot or any(f"{group}.".startswith(f"{wanted}.") for wanted in groups)):
            return True
    return False
