"""Build and format the result of ``pyetcd migrate compare``."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import grpc
from pyetcd.remote_cluster.client import ClusterClient, is_compacted

from ..errors import MigrateError
from .clusters import compare_auth, compare_keys, compare_leases
from .diff import Diff

MAX_COMPACTIONS = 10
KINDS = {"missing": "missing from the target", "extra": "only in the target", "different": "different"}
Result = dict[str, Any]


def compare_clusters(
    source: ClusterClient, target: ClusterClient, prefixes: Sequence[bytes], *, with_revisions: bool, max_samples: int
) -> Result:
    """Compare the current contents of two clusters. Raises ClusterError or grpc.RpcError if a read fails."""
    is_partial = bool(prefixes) and all(prefixes)
    auth = {"equal": True, "reason": "--prefix selects only keys and their leases"}
    if not is_partial:  # This comes first, so that a missing permission is reported at once.
        auth = _name_target(compare_auth(source, target))
    diff, attached = Diff(), set[int]() if is_partial else None
    first = revisions = source.revision(), target.revision()
    while not diff.done:
        try:
            compare_keys(
                source,
                target,
                *revisions,
                prefixes=prefixes,
                with_revisions=with_revisions,
                diff=diff,
                seen_leases=attached,
                max_samples=max_samples,
            )
        except grpc.RpcError as error:
            if not is_compacted(error):
                raise
            if len(diff.revisions) >= MAX_COMPACTIONS:
                raise MigrateError(
                    f"{MAX_COMPACTIONS} compactions interrupted the comparison. Make the clusters keep more history, "
                    "or compare fewer keys with --prefix"
                ) from None
            revisions = source.revision(), target.revision()
    leases = compare_leases(source, target, only=attached, max_samples=max_samples)
    counts = {name: getattr(diff, name) for name in ("equal", "compared", *KINDS)}
    return {
        "passed": diff.equal and leases["equal"] and auth["equal"],
        "source_revision": revisions[0],
        "target_revision": revisions[1],
        "changed": first != (source.revision(), target.revision()),
        "keys": {**counts, "samples": list(map(_name_target, diff.samples))},
        "leases": leases,
        "auth": auth,
    }


def _name_target(result: Result) -> Result:
    return {"target" if name == "mirror" else name: value for name, value in result.items()}


def format_comparison(result: Result) -> str:
    keys, leases, auth = result["keys"], result["leases"], result["auth"]
    counts = ", ".join(f"{keys[kind]:,} {text}" for kind, text in KINDS.items() if keys[kind])
    lines = [f"Keys: {keys['compared']:,} compared, {counts or 'all equal'}"]
    lines += [f"  {KINDS[each['kind']]}: {each['key']}" for each in keys["samples"]]
    if omitted := sum(keys[kind] for kind in KINDS) - len(keys["samples"]):
        lines.append(f"  and {omitted:,} more. To list them, raise --limit.")
    lines.append(f"Leases: {_verdict(leases)}")
    lines += [f"  {text}: {each:x}" for kind, text in KINDS.items() for each in leases[kind]]
    lines.append(f"Users and roles: {_verdict(auth)}")
    lines += [f"  {each}" for each in auth.get("differences", ())]
    lines.append(
        f"\nThe clusters {'match' if result['passed'] else 'DIFFER'} (source revision {result['source_revision']}, "
        f"target revision {result['target_revision']})."
    )
    if result["changed"]:
        lines.append("Keys were written during the comparison. For a final result, stop the writers and compare again.")
    return "\n".join(lines)


def _verdict(part: Result) -> str:
    if "reason" in part:
        return f"not compared, because {part['reason']}"
    return "equal" if part["equal"] else "different"
