"""Decide which violations of the stress test affect only the new Kubernetes version."""

from __future__ import annotations

from collections.abc import Callable, Container
from functools import cache

from ..kubernetes_versions import NEW_GUARANTEE_SUFFIX

Violations = dict[str, list[str]]


def merge_violations(*parts: Violations) -> Violations:
    merged: Violations = {}
    for part in parts:
        for name, texts in part.items():
            merged.setdefault(name, []).extend(texts)
    return merged


def confirm_version(found: Violations, repeat: Callable[[], Violations], distinct: Container[str] = ()) -> Violations:
    """Keep the version in the name of a violation only if ``repeat`` finds it again, and only with the new requests.

    A race that affects all versions can hit a new request by chance. The violations in ``distinct`` have another
    symptom than the older requests' violations of the same guarantee.
    """
    repeated = cache(repeat)

    def is_confirmed(name: str, plain: str) -> bool:
        if name in distinct and plain in found:
            return name in repeated()
        return plain not in found and name in repeated() and plain not in repeated()

    def rename(name: str) -> str:
        plain = name.removesuffix(NEW_GUARANTEE_SUFFIX)
        return name if name in found and is_confirmed(name, plain) else plain

    parts = [{rename(name): texts} for name, texts in found.items()]
    if repeated.cache_info().currsize:  # The repetition's responses count too.
        later = {name: texts for name, texts in repeated().items() if name not in found}
        parts += [{rename(name): texts} for name, texts in later.items()]
    return merge_violations(*parts)
