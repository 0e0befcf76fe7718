"""Replicate compactions from the source cluster to the new pyetcd member.

Their HashKV checksums can be compared only if both have compacted at the same revision. A watch does not report
compactions, so this module polls for them.
"""

from __future__ import annotations

from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.compaction import is_revision_compacted

from ..mirror_interface import Replica


def sync_compaction(source: ClusterClient, replica: Replica) -> None:
    """Compact ``replica`` to the same revision as the source cluster.

    If the source cluster has no newer compaction, the function sends it only one small read request. Otherwise, the
    function finds the compact revision with a binary search, which takes about twenty read requests.
    """
    low, high = max(replica.compact_revision, 1), replica.revision
    if low >= high or not is_revision_compacted(source, low):
        return
    high = first_readable_revision(source, low, high)
    if high > replica.compact_revision and not is_revision_compacted(source, high):
        source.identity.check_still_same()  # check that the responses came from the source
        replica.compact(high)


def first_readable_revision(source: ClusterClient, low: int, high: int) -> int:
    """Return the cluster's compact revision if it lies between ``low`` and ``high``, and otherwise the nearer bound."""
    while low < high:  # binary search for the first revision that is not compacted
        middle = (low + high) // 2
        if is_revision_compacted(source, middle):
            low = middle + 1
        else:
            high = middle
    return high
