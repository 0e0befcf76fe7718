"""The Kubernetes versions that the profile covers. The requests that 1.38 added have their own tests."""

from __future__ import annotations

BASE_VERSION, NEW_VERSION = "1.37", "1.38"
NEW_GUARANTEE_SUFFIX = "_1_38"
"""Marks a guarantee that the stress test checked with the requests of the new version."""


def describe_coverage(has_base: bool, has_new: bool, failures: int, new_failures: int) -> str:
    """Return the sentences of a verdict about the versions. Only the new version's tests found ``new_failures``."""
    versions = [BASE_VERSION] * has_base + [NEW_VERSION] * has_new
    text = f"The tests cover Kubernetes {' and '.join(versions)}."
    if not (new_failures and has_base):
        return text
    subject = "The failure" if new_failures == failures else f"Of the {failures} failures, {new_failures}"
    verb = "affects" if new_failures in (1, failures) else "affect"
    return f"{subject} {verb} only Kubernetes {NEW_VERSION}. {text}"
