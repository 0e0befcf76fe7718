"""Compare leases, users or roles, which have no revisions at which both sides could be read."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from typing import Any

from .diff import MAX_SAMPLES

ATTEMPTS = 3
SETTLE_SECONDS = 0.3
Items = Mapping[Any, object]


def find_differences(source: Items, target: Items) -> dict[str, set[Any]]:
    """Return the names or IDs of the items that differ, by the kind of difference."""
    return {
        "missing": source.keys() - target.keys(),
        "extra": target.keys() - source.keys(),
        "different": {name for name, value in source.items() if target.get(name, value) != value},
    }


def lasting_differences(read: Callable[[], tuple[Items, Items]], max_samples: int = MAX_SAMPLES) -> dict[str, Any]:
    """Compare the items of the source and the target that ``read`` returns, and report the differences that persist.

    Clients grant and revoke leases constantly, so a single comparison can show a temporary difference.
    """
    source, target = read()
    found = find_differences(source, target)
    for _ in range(ATTEMPTS - 1):
        if any(found.values()):
            time.sleep(SETTLE_SECONDS)
            source, target = read()
            found = {kind: names & found[kind] for kind, names in find_differences(source, target).items()}
    samples = {kind: sorted(names)[:max_samples] for kind, names in found.items()}
    return {"equal": not any(found.values()), "compared": len(target), **samples}
